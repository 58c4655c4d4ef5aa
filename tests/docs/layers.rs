//! Checks the crates and `deny.toml` against the layers of the architecture page.

use crate::REPOSITORY;
use std::collections::BTreeMap;
use toml::Table;

/// The folders of the layers, from the bottom.
const LAYERS: [&[&str]; 9] = [
    &["src/base", "proto"],
    &["src/storage"],
    &["src/cluster"],
    &["src/protocols"],
    &["src/features"],
    &["src/client"],
    &["services"],
    &["src/cli"],
    &["tests", "tools"],
];

struct Crate {
    folder: String,
    dependencies: Vec<String>,
    test_dependencies: Vec<String>,
}

impl Crate {
    fn is_in(&self, folder: &str) -> bool {
        std::path::Path::new(&self.folder).starts_with(folder)
    }

    fn layer(&self) -> usize {
        let found = LAYERS.iter().position(|folders| folders.iter().any(|folder| self.is_in(folder)));
        found.unwrap_or_else(|| panic!("{} is in no layer", self.folder))
    }

    fn is_product(&self) -> bool {
        self.layer() < LAYERS.len() - 1
    }

    fn is_rules(&self) -> bool {
        self.folder.ends_with("/rules")
    }
}

fn table(path: &str) -> Table {
    REPOSITORY.entries[path].parse().expect("the file is TOML")
}

fn texts(list: &toml::Value) -> impl Iterator<Item = &str> {
    list.as_array().expect("a list").iter().map(|item| item.as_str().expect("a text"))
}

/// The crates of the workspace, by their names.
fn crates() -> BTreeMap<String, Crate> {
    let mut crates = BTreeMap::new();
    for folder in texts(&table("Cargo.toml")["workspace"]["members"]) {
        let manifest = table(&format!("{folder}/Cargo.toml"));
        let names = |section: &str| {
            let entries = manifest.get(section).and_then(toml::Value::as_table);
            entries.into_iter().flat_map(Table::keys).cloned().collect()
        };
        let found = Crate {
            folder: folder.to_owned(),
            dependencies: names("dependencies"),
            test_dependencies: names("dev-dependencies"),
        };
        crates.insert(manifest["package"]["name"].as_str().expect("a name").to_owned(), found);
    }
    crates
}

/// Why one crate must not depend on another one, if it must not.
fn objection(user: &Crate, used: &Crate) -> Option<&'static str> {
    if used.layer() > user.layer() {
        Some("it is in a higher layer")
    } else if user.is_in("services") && used.is_in("services") {
        Some("services never import each other")
    } else if user.is_in("services") && used.is_in("src/client") && !user.is_in("services/operator") {
        Some("of the servers, only the operator uses the SDK")
    } else if user.is_in("src/client") && used.layer() > 0 {
        Some("the SDK contains no server code")
    } else if user.is_in("src/features") && used.is_in("src/features") {
        let is_same_feature = user.folder.split('/').nth(2) == used.folder.split('/').nth(2);
        (!is_same_feature && !used.is_rules()).then_some("a feature may only use another's rules")
    } else {
        None
    }
}

#[test]
fn all_dependencies_point_down() {
    let crates = crates();
    for (name, user) in &crates {
        for used in user.dependencies.iter().filter_map(|used| crates.get(used)) {
            assert_eq!(objection(user, used), None, "{name} uses {}", used.folder);
        }
    }
    assert!(objection(&crates["thalweg-partition"], &crates["thalweg-client"]).is_some());
    assert!(objection(&crates["thalweg-client"], &crates["thalweg-metadata"]).is_some());
    assert!(objection(&crates["thalweg-queues"], &crates["thalweg-groups"]).is_some());
    assert!(objection(&crates["thalweg-log"], &crates["thalweg-sim-disk"]).is_some());
}

#[test]
fn deny_toml_names_exactly_the_users_of_each_crate_above_the_base() {
    let deny = table("deny.toml");
    let entries = deny["bans"]["deny"].as_array().expect("a list");
    let crates = crates();
    for (name, _) in crates.iter().filter(|(_, used)| used.is_product() && used.layer() > 0) {
        let uses = |user: &Crate| user.dependencies.contains(name) || user.test_dependencies.contains(name);
        let users = crates.iter().filter(|(_, user)| uses(user)).map(|(user, _)| user.as_str());
        let entry = entries.iter().find(|entry| entry["crate"].as_str() == Some(name));
        let allowed = entry.into_iter().flat_map(|entry| texts(&entry["wrappers"]));
        assert_eq!(Vec::from_iter(allowed), Vec::from_iter(users), "the entry of {name}");
    }
}

#[test]
fn pure_crates_name_no_library_for_io_or_randomness() {
    let crates = crates();
    let is_pure =
        |name: &str| crates[name].is_rules() || ["thalweg-types", "thalweg-metadata"].contains(&name);
    for (name, pure) in crates.iter().filter(|(name, _)| is_pure(name)) {
        for library in ["tokio", "tonic", "rand", "rustix", "thalweg-runtime"] {
            assert!(!pure.dependencies.iter().any(|used| used == library), "{name} uses {library}");
        }
    }
}
