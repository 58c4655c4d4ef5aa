version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
    - COMMENTS
breaking:
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
    - FIELD_NO_DELETE_UNLESS_NAME_RESERVED
  # Fields of this file were removed, with an upgrade step in the changelog. Their numbers and names stay reserved.
  ignore_only:
    FIELD_NO_DELETE:
      - proto/thalweg/v1/producer.proto
