//! The kinds of work of a replica. Each fails by itself, with the partition's name as its subject.

use super::Work;

pub const UPLOADING: Work = Work { name: "uploads", consequence: "new records stay on the disk" };
pub const OVERDUE: Work = Work { name: "overdue uploads", consequence: "uploads are overdue" };
pub const REPAIRING: Work =
    Work { name: "repair of objects", consequence: "lost objects are not uploaded again" };
pub const SCANNING: Work =
    Work { name: "check of objects", consequence: "the uploaded objects cannot be checked" };
pub const DELETING: Work = Work { name: "unused objects", consequence: "unused objects are not deleted" };
pub const READING: Work =
    Work { name: "old records", consequence: "old records cannot be read from the object store" };
pub const RELEASING: Work =
    Work { name: "local retention", consequence: "uploaded records are not deleted from the disk" };
pub const STARTING: Work =
    Work { name: "new replicas", consequence: "a replica cannot begin at the end of the uploads" };

/// The work that ends with a leadership.
pub const OF_LEADER: [Work; 4] = [UPLOADING, REPAIRING, SCANNING, DELETING];
/// The work that ends with a replica.
pub const OF_REPLICA: [Work; 3] = [READING, RELEASING, STARTING];
