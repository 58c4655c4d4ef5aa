//! A backup in the first format must be restored by every later version. `tests/stored/README.md` lists its content.

use super::{numbers, offline, read, start};
use crate::harness::{Commands, Store, from_workspace};
use crate::stored_data::unpack;
use std::path::Path;

#[test]
fn a_backup_of_the_first_format_is_restored() {
    let store = Store::folder();
    unpack(&from_workspace(Path::new("tests/stored/backup-1.tar.zst")), store.path());
    offline(&store, "verify").run().ok();
    let dev = start(&store);
    dev.command("backup restore").run().refused(&["--allow-open"]);
    dev.ok("backup restore --allow-open --with-access");
    assert_eq!(read(&dev, "plain -p 0") + &read(&dev, "plain -p 1"), numbers(1..61));
    assert!(dev.ok("topic describe plain").contains("retention.ms"));
    assert!(read(&dev, "state -f %k=%s,").ends_with("b=2,a=3,"));
    assert_eq!(read(&dev, "ids -f %o=%s"), "1=kept");
    assert_eq!(read(&dev, "txn --isolation read_uncommitted"), "committed\nopen\n");
    assert_eq!(read(&dev, "txn"), "committed\n");
    assert_eq!(read(&dev, "typed --decode"), "\"text\"\n");
    assert_eq!(
        dev.ok("consume plain --group readers --auto-offset-reset latest --until-end"),
        numbers(49..51)
    );
    assert_eq!(dev.ok("queue work workers jobs --until-end"), "waiting\n");
    assert!(dev.ok("acl list").contains("billing"));
}
