//! Tests the restore of users, tokens, rules, roles and quotas from a broker's saved metadata.

use super::*;
use crate::access::AccessRestore;
use crate::codec::{decode_image, encode_command, encode_image};
use thalweg_types::access::AccessChange;
use thalweg_types::access::*;

fn token(id: u64) -> Token {
    Token {
        id: TokenId::new(id),
        principal: "user:a".parse().unwrap(),
        hash: [0xff; 32],
        label: String::new(),
        created: Timestamp(1),
        expires: None,
        issuer: None,
    }
}

fn add(id: u64) -> Command {
    Command::ChangeAccess(vec![AccessChange::AddToken(token(id))])
}

fn rule(name: &str, deny: bool) -> AccessChange {
    AccessChange::AddRule(AccessRule {
        principal: "user:a".parse().unwrap(),
        deny,
        operation: Operation::Read,
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: name.to_owned(),
    })
}

fn founded(leadership: u32) -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1]);
    cluster.lead(leadership);
    cluster
}

fn parts(saved: &Cluster) -> Vec<Command> {
    let (copy, parts) = (saved.image.access().stamp(), saved.image.access().parts());
    let count = u32::try_from(parts.len()).unwrap();
    let part = |(index, changes)| AccessRestore::Part {
        copy,
        index,
        is_last: index + 1 == count,
        changes,
        owners_key: saved.image.owners_key().copied(),
    };
    (0..count).zip(parts).map(part).map(Command::RestoreAccess).collect()
}

impl Cluster {
    fn begin_restore(&mut self, saved: &Cluster, forced: bool) -> Outcome {
        let (copy, parted) = (saved.image.access().stamp(), self.image.last_common_version(&saved.image));
        self.run(Command::RestoreAccess(AccessRestore::Begin { copy, parted, forced }))
    }

    fn restore_access(&mut self, saved: &Cluster) {
        self.begin_restore(saved, false).unwrap();
        for part in parts(saved) {
            self.run(part).unwrap();
        }
    }

    fn has_tokens(&self, ids: &[u64]) -> bool {
        self.image.access().tokens().map(|token| token.id.clone()).eq(ids.iter().copied().map(TokenId::new))
    }
}

#[test]
fn an_older_copy_of_the_controllers_gets_new_tokens_and_loses_revoked_ones() {
    let mut lost = founded(1);
    lost.run(add(1)).unwrap();
    let mut restored = lost.copy();
    restored.lead(2);
    lost.lead(3);
    assert!(!restored.image.lacks_access_of(&lost.image), "no change was lost");
    lost.run(Command::ChangeAccess(vec![AccessChange::RemoveToken(TokenId::new(1))])).unwrap();
    lost.run(add(2)).unwrap();
    assert!(restored.image.lacks_access_of(&lost.image));

    restored.begin_restore(&lost, false).unwrap();
    assert!(restored.has_tokens(&[]), "the revoked token is invalid while the restore waits");
    assert!(restored.image.lacks_access_of(&lost.image), "the broker keeps its copy");
    assert!(!founded(4).image.lacks_access_of(&restored.image), "incomplete data is no copy");
    assert_eq!(restored.run(add(3)).unwrap_err().code, ErrorCode::ControllerNotAvailable);
    restored.restore_access(&lost);
    assert!(restored.has_tokens(&[2]));
    assert!(!restored.image.lacks_access_of(&lost.image));
}

#[test]
fn a_copy_of_an_earlier_generation_changes_nothing() {
    let mut lost = founded(1);
    for id in 1..=20 {
        lost.run(add(id)).unwrap();
    }
    let mut second = founded(2);
    second.restore_access(&lost);
    let removals = (2..=20).map(|id| AccessChange::RemoveToken(TokenId::new(id)));
    second.run(Command::ChangeAccess(removals.collect())).unwrap();
    second.restore_access(&lost);
    second.begin_restore(&lost, true).unwrap();
    assert!(second.has_tokens(&[1]));
    // After another loss, the newer copy wins although its version is lower.
    let (newer, older) = (second.image.access().stamp(), lost.image.access().stamp());
    assert!(newer.version < older.version && newer > older);
}

#[test]
fn changes_after_the_loss_are_replaced_only_by_force() {
    let (mut lost, mut kept) = (founded(1), founded(2));
    lost.run(add(1)).unwrap();
    kept.run(add(2)).unwrap();
    assert_eq!(kept.begin_restore(&lost, false).unwrap_err().code, ErrorCode::PolicyViolation);
    assert!(kept.run(parts(&lost).remove(0)).is_err());

    let mut replaced = kept.copy();
    replaced.begin_restore(&lost, true).unwrap();
    replaced.restore_access(&lost);
    assert!(replaced.has_tokens(&[1]));
    kept.run(Command::RestoreAccess(AccessRestore::Discard { generation: 0 })).unwrap();
    assert!(kept.has_tokens(&[2]) && !kept.image.lacks_access_of(&lost.image));
}

#[test]
fn parts_fit_into_commands_arrive_in_order_and_survive_a_snapshot() {
    let mut lost = founded(1);
    let large = |id| Token { label: "l".repeat(MAX_LABEL_LEN), ..token(id) };
    let tokens = (0..MAX_ACCESS_CHANGES as u64).map(|id| AccessChange::AddToken(large(id)));
    lost.run(Command::ChangeAccess(tokens.collect())).unwrap();
    lost.run(Command::ChangeAccess(vec![rule("*", false), rule("secret", true)])).unwrap();
    assert_eq!(lost.image.access().parts()[0][..2], [rule("secret", true), rule("*", false)]);
    let [first, last] = <[Command; 2]>::try_from(parts(&lost)).unwrap();
    assert!(encode_command(&first).unwrap().len() < crate::codec::MAX_COMMAND_BYTES / 2);

    let mut restored = founded(2);
    restored.begin_restore(&lost, false).unwrap();
    assert!(restored.run(last.clone()).is_err());
    restored.run(first.clone()).unwrap();
    restored.run(first).unwrap();
    assert_eq!(decode_image(&encode_image(&restored.image)).as_ref(), Ok(&restored.image));
    restored.run(last).unwrap();
    assert_eq!(restored.image.access().parts(), lost.image.access().parts());
    assert_eq!(restored.image.access().restoring(), None);
    assert_eq!(decode_image(&encode_image(&restored.image)).as_ref(), Ok(&restored.image));
}
