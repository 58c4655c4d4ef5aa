fn fields_of(request: TypeId) -> &'static [Field] {
    if request == TypeId::of::<v1::AddAccessRulesRequest>() { const FIELDS: &[Field] = &[counted(1, "rules", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::AddOffsetsRequest>() { const FIELDS: &[Field] = &[inside(4, &[counted(5, "offsets", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::AlterConfigsRequest>() { const FIELDS: &[Field] = &[counted(2, "set", &[]), counted(3, "unset", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::AlterMirrorRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(1, "bootstrap", &[])]), inside(3, &[counted(1, "topics", &[]), counted(2, "excluded_topics", &[]), counted(3, "groups", &[]), counted(9, "configs", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::AlterRolesRequest>() { const FIELDS: &[Field] = &[counted(1, "add", &[]), counted(2, "remove", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::CancelDelayedRecordsRequest>() { const FIELDS: &[Field] = &[counted(2, "ids", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::CheckAccessRequest>() { const FIELDS: &[Field] = &[counted(6, "managed_principals", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::CheckSchemaRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(3, "references", &[])]), counted(4, "imports", &[inside(2, &[counted(3, "references", &[])])])]; return FIELDS; }
    if request == TypeId::of::<v1::CommitOffsetsRequest>() { const FIELDS: &[Field] = &[counted(5, "offsets", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ConfigureQueueRequest>() { const FIELDS: &[Field] = &[counted(2, "set", &[]), counted(3, "unset", &[]), counted(20, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ConfigureSubjectRequest>() { const FIELDS: &[Field] = &[counted(3, "unset", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::CreateMirrorRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(1, "bootstrap", &[])]), inside(3, &[counted(1, "topics", &[]), counted(2, "excluded_topics", &[]), counted(3, "groups", &[]), counted(9, "configs", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::CreatePartitionsRequest>() { const FIELDS: &[Field] = &[counted(3, "assignments", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::CreateTopicsRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[counted(4, "configs", &[]), counted(5, "assignments", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::DecodeRecordsRequest>() { const FIELDS: &[Field] = &[records(1, "records", &[headers(3, "headers", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::DeleteGroupsRequest>() { const FIELDS: &[Field] = &[counted(1, "group_ids", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DeleteOffsetsRequest>() { const FIELDS: &[Field] = &[counted(2, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DeleteRecordsRequest>() { const FIELDS: &[Field] = &[counted(1, "partitions", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DeleteSetAsideRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DeleteTopicsRequest>() { const FIELDS: &[Field] = &[counted(1, "names", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DescribeGroupsRequest>() { const FIELDS: &[Field] = &[counted(1, "group_ids", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DescribeProducersRequest>() { const FIELDS: &[Field] = &[counted(1, "partitions", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DescribeTopicsRequest>() { const FIELDS: &[Field] = &[counted(1, "names", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DescribeTransactionsRequest>() { const FIELDS: &[Field] = &[counted(1, "transactional_ids", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::DescribeUsageRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ElectLeadersRequest>() { const FIELDS: &[Field] = &[counted(1, "partitions", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::EncodeValuesRequest>() { const FIELDS: &[Field] = &[counted(4, "json", &[]), counted(5, "origins", &[]), counted(6, "payloads", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::FetchOffsetsRequest>() { const FIELDS: &[Field] = &[counted(4, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::FetchRequest>() { const FIELDS: &[Field] = &[counted(1, "partitions", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::FetchStreamRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(1, "partitions", &[])]), inside(3, &[counted(1, "partitions", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::FindSchemaRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(3, "references", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::HeartbeatRequest>() { const FIELDS: &[Field] = &[inside(5, &[counted(1, "topics", &[])]), inside(6, &[counted(1, "topics", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::ImportSchemasRequest>() { const FIELDS: &[Field] = &[counted(1, "versions", &[inside(5, &[counted(3, "references", &[])])]), counted(2, "settings", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::JoinRequest>() { const FIELDS: &[Field] = &[inside(1, &[inside(4, &[counted(1, "topics", &[])])])]; return FIELDS; }
    if request == TypeId::of::<v1::ListOffsetsRequest>() { const FIELDS: &[Field] = &[counted(1, "partitions", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ListReassignmentsRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::MetadataRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::PollRequest>() { const FIELDS: &[Field] = &[counted(8, "seek", &[]), counted(9, "paused", &[]), inside(10, &[counted(1, "topics", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::ProduceRequest>() { const FIELDS: &[Field] = &[inside(3, &[records(1, "records", &[headers(3, "headers", &[])])]), inside(17, &[records(1, "records", &[headers(3, "headers", &[])])])]; return FIELDS; }
    if request == TypeId::of::<v1::ProduceStreamRequest>() { const FIELDS: &[Field] = &[inside(2, &[inside(3, &[records(1, "records", &[headers(3, "headers", &[])])]), inside(17, &[records(1, "records", &[headers(3, "headers", &[])])])])]; return FIELDS; }
    if request == TypeId::of::<v1::PromoteMirrorRequest>() { const FIELDS: &[Field] = &[counted(2, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ReassignPartitionsRequest>() { const FIELDS: &[Field] = &[counted(1, "reassignments", &[]), inside(3, &[counted(1, "topics", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::ReceiveRequest>() { const FIELDS: &[Field] = &[counted(2, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::RegisterSchemaRequest>() { const FIELDS: &[Field] = &[inside(2, &[counted(3, "references", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::RemoveAccessRulesRequest>() { const FIELDS: &[Field] = &[counted(1, "rules", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::RescheduleDelayedRecordsRequest>() { const FIELDS: &[Field] = &[counted(2, "ids", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::ResetOffsetsRequest>() { const FIELDS: &[Field] = &[counted(2, "topics", &[]), inside(7, &[counted(1, "offsets", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::RestoreBackupRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[]), counted(2, "new_names", &[]), counted(3, "except_topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::RestoreSetAsideRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::RestoreStoredTopicRequest>() { const FIELDS: &[Field] = &[counted(5, "configs", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::RestoreStoredTopicsRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[]), counted(3, "except_topics", &[]), counted(7, "configs", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::SearchRequest>() { const FIELDS: &[Field] = &[counted(3, "ranges", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::SettleRequest>() { const FIELDS: &[Field] = &[counted(2, "settlements", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::SubscribeRequest>() { const FIELDS: &[Field] = &[inside(1, &[inside(1, &[inside(4, &[counted(1, "topics", &[])])])]), inside(3, &[counted(2, "offsets", &[])]), inside(5, &[counted(1, "positions", &[])]), inside(6, &[counted(1, "partitions", &[])]), inside(7, &[counted(1, "partitions", &[])]), inside(8, &[counted(1, "topics", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::TailRequest>() { const FIELDS: &[Field] = &[inside(9, &[counted(1, "offsets", &[])])]; return FIELDS; }
    if request == TypeId::of::<v1::WatchMetadataRequest>() { const FIELDS: &[Field] = &[counted(1, "topics", &[])]; return FIELDS; }
    if request == TypeId::of::<v1::WorkRequest>() { const FIELDS: &[Field] = &[inside(1, &[counted(2, "topics", &[])]), counted(3, "settlements", &[])]; return FIELDS; }
    &[]
}
