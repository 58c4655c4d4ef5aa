"""Gives equal keys equal bytes. The broker and the other libraries write the same form, so it must not change."""

import json
import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from google.protobuf.descriptor import Descriptor
from google.protobuf.message_factory import GetMessageClass

from ._formats import encode_varint

# A string, with a colon if it is a name, or a brace.
_TOKEN = re.compile(r'("(?:[^"\\]|\\.)*")\s*(:)?|[{}]')
# The most zeros that are written in place of an exponent.
_MAX_ZEROS = 20
# Protobuf's wire types.
_VARINT, _WITH_LENGTH, _GROUP_START, _GROUP_END = 0, 2, 3, 4
_FIXED_SIZES = {1: 8, 5: 4}


def json_keys(schema: str) -> Callable[[bytes], bytes]:
    """Returns the function that rewrites JSON. Names follow the schema's `properties`, and the others are sorted."""
    ranks = _ranks(schema)

    def text_of(value: object) -> str:
        if isinstance(value, dict):
            names = sorted(value, key=lambda name: (ranks.get(name, math.inf), name))
            return "{" + ",".join(f"{text_of(name)}:{text_of(value[name])}" for name in names) + "}"
        if isinstance(value, list):
            return "[" + ",".join(map(text_of, value)) + "]"
        if isinstance(value, Decimal):
            return _number(value)
        return json.dumps(value, ensure_ascii=False)

    return lambda payload: text_of(json.loads(payload, parse_float=Decimal, parse_int=Decimal)).encode()


def _ranks(schema: str) -> dict[str, int]:
    """Numbers the names in all `properties`. The outermost lists come first, and then the order of the text counts."""
    names: list[tuple[int, str]] = []
    # For each open object, whether it lists properties.
    opened: list[bool] = []
    name = ""
    for token in _TOKEN.finditer(schema):
        if token[0] == "{":
            opened.append(name == "properties")
        elif token[0] == "}":
            opened.pop()
        elif token[2]:
            name = json.loads(token[1])
            if opened[-1]:
                names.append((len(opened), name))
    ranks: dict[str, int] = {}
    for _, listed in sorted(names, key=lambda found: found[0]):
        ranks.setdefault(listed, len(ranks))
    return ranks


def _number(number: Decimal) -> str:
    if not number:
        return "0"
    digits = "".join(map(str, number.as_tuple().digits)).rstrip("0")
    point = number.adjusted() + 1
    exponent = point - len(digits)
    text = f"{'-' if number < 0 else ''}{digits}e{exponent}"
    return text if exponent > _MAX_ZEROS or point < -_MAX_ZEROS else f"{Decimal(text):f}"


def protobuf_key(payload: bytes, kind: Descriptor) -> bytes:
    """Sorts the entries of a message's maps by their keys. Python's own order differs from that of other languages."""
    if kind.full_name == "google.protobuf.Any":
        return _repacked(payload, kind)
    parts: list[tuple[int, Any, bytes]] = []
    end = 0
    while end < len(payload):
        start = end
        tag, after_tag = _read_varint(payload, start)
        number, wire_type = divmod(tag, 8)
        content, end = _read_value(payload, after_tag, wire_type)
        part, map_key = payload[start:end], None
        field = kind.fields_by_number.get(number)
        if field and field.message_type and wire_type in (_WITH_LENGTH, _GROUP_START):
            content = protobuf_key(content, field.message_type)
            value = encode_varint(len(content)) + content if wire_type == _WITH_LENGTH else content + _end_tag(number)
            part = payload[start:after_tag] + value
            if field.message_type.GetOptions().map_entry:
                entry: Any = GetMessageClass(field.message_type).FromString(content)
                map_key = entry.key
        parts.append((number, map_key, part))
    return b"".join(part for _, _, part in sorted(parts, key=lambda part: part[:2]))


def _repacked(payload: bytes, kind: Descriptor) -> bytes:
    """Gives the content of an `Any` the form of a key. Any program can have packed it."""
    packed: Any = GetMessageClass(kind).FromString(payload)
    if not packed.value:
        return payload
    try:
        inner = kind.file.pool.FindMessageTypeByName(packed.type_url.rpartition("/")[2])
    except KeyError:
        raise ValueError(f"an Any in a key needs its type {packed.type_url!r}; import its generated code") from None
    content = GetMessageClass(inner).FromString(packed.value)
    packed.value = protobuf_key(content.SerializeToString(deterministic=True), inner)
    return bytes(packed.SerializeToString())


def _read_value(data: bytes, start: int, wire_type: int) -> tuple[bytes, int]:
    """Returns the value after a tag, without its length or the end of its group, and the position of the next tag."""
    if wire_type == _GROUP_START:
        end = start
        while True:
            tag, after_tag = _read_varint(data, end)
            if tag % 8 == _GROUP_END:
                return data[start:end], after_tag
            _, end = _read_value(data, after_tag, tag % 8)
    if wire_type == _WITH_LENGTH:
        size, start = _read_varint(data, start)
        end = start + size
    elif wire_type == _VARINT:
        _, end = _read_varint(data, start)
    else:
        end = start + _FIXED_SIZES[wire_type]
    return data[start:end], end


def _end_tag(number: int) -> bytes:
    return encode_varint(8 * number + _GROUP_END)


def _read_varint(data: bytes, start: int) -> tuple[int, int]:
    """Returns the number, and the position after it."""
    end = start
    while data[end] >= 128:
        end += 1
    return sum((byte & 127) << 7 * place for place, byte in enumerate(data[start : end + 1])), end + 1
