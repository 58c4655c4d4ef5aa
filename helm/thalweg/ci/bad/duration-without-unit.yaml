# says: deleted-topic-retention
controller: {settings: {deleted-topic-retention: 86400}}
