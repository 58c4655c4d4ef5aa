//! Checks that each operation of the server has an entry.

use super::grpc::METHODS;
use super::kafka::{KafkaEntry, Versions};
use super::{SHOP_SCRIPTS, script};
use crate::harness::from_workspace;
use std::collections::BTreeSet;
use std::path::Path;

/// The line with which each table of routes begins in the HTTP front end.
const ROUTE_TABLE: &str = "match (&path[..], method) {\n";
/// Stands for a segment of a path that can have any value.
const ANY: &str = "*";

/// The method and then the segments of the path.
type Route = Vec<String>;

/// Checks that each API that a broker announces has an entry.
pub fn assert_kafka_is_covered(versions: &Versions, entries: &[KafkaEntry]) {
    let mut missing = versions.clone();
    for entry in entries {
        missing.remove(&entry.key);
    }
    assert!(missing.is_empty(), "add the APIs with these keys to kafka_requests.rs: {:?}", missing.keys());
}

#[test]
fn each_rpc_has_an_entry() {
    let requests = requests_of_the_shop_team();
    let sent = BTreeSet::from_iter(requests.iter().filter_map(|request| request.split(' ').next()));
    let missing = Vec::from_iter(METHODS.keys().filter(|name| !sent.contains(name.as_str())));
    assert!(missing.is_empty(), "add these RPCs to one of the scripts {SHOP_SCRIPTS:?}: {missing:?}");
}

#[test]
fn each_http_route_has_an_entry() {
    let routes = routes_in_folder(&from_workspace(Path::new("src/protocols/http/src")));
    let sent = Vec::from_iter(requests_of_the_shop_team().iter().filter_map(|request| route_of(request)));
    let missing = Vec::from_iter(routes.iter().filter(|route| !sent.iter().any(|one| matches(route, one))));
    assert!(missing.is_empty(), "add these routes to one of the scripts {SHOP_SCRIPTS:?}: {missing:?}");
    // This fails if the source gets a form in which its routes are no longer found.
    let unknown = Vec::from_iter(sent.iter().filter(|one| !routes.iter().any(|route| matches(route, one))));
    assert!(unknown.is_empty(), "these routes were not found in the source: {unknown:?}");
}

#[test]
fn the_openapi_file_has_exactly_the_routes_of_the_schema_registry() {
    let text = std::fs::read_to_string(from_workspace(Path::new("src/protocols/http/openapi.json"))).unwrap();
    let file: serde_json::Value = serde_json::from_str(&text).unwrap();
    let mut described = Vec::new();
    for (path, operations) in file["paths"].as_object().unwrap() {
        let tagged =
            operations.as_object().unwrap().iter().filter(|(_, operation)| operation["tags"][0] == "schemas");
        described
            .extend(tagged.filter_map(|(method, _)| route_of(&format!("{} {path}", method.to_uppercase()))));
    }
    let routes = routes_in_folder(&from_workspace(Path::new("src/protocols/http/src/registry")));
    for route in &routes {
        assert!(described.iter().any(|one| matches(route, one)), "add {route:?} to openapi.json");
    }
    assert_eq!(described.len(), routes.len());
}

fn requests_of_the_shop_team() -> Vec<String> {
    let entries = SHOP_SCRIPTS.into_iter().flat_map(script::read);
    entries.filter(|entry| !entry.expected.prepares).map(|entry| entry.request).collect()
}

/// The route of a request, unless it is an RPC.
fn route_of(request: &str) -> Option<Route> {
    let (method, rest) = request.split_once(' ')?;
    let path = rest.strip_prefix('/')?.split([' ', '?']).next()?;
    Some([method].into_iter().chain(path.split('/')).map(str::to_owned).collect())
}

fn matches(route: &Route, sent: &Route) -> bool {
    route.len() == sent.len() && route.iter().zip(sent).all(|(wanted, part)| wanted == ANY || wanted == part)
}

/// Reads the routes from the source, because a list beside it could lack one.
fn routes_in_folder(folder: &Path) -> Vec<Route> {
    let mut routes = Vec::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            routes.extend(routes_in_folder(&path));
        } else {
            let source = std::fs::read_to_string(path).unwrap();
            let arms = source.split(ROUTE_TABLE).skip(1).flat_map(arms_of);
            routes.extend(arms.flat_map(|arm| routes_of_arm(&arm)));
        }
    }
    routes
}

/// The arms of the `match` whose body begins the text, without white space. Relies on the indentation of rustfmt.
fn arms_of(table: &str) -> Vec<String> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let lines = table.lines().filter(|line| !line.is_empty() && !line.trim_start().starts_with("//"));
    let mut arms = Vec::<String>::new();
    for line in lines.take_while(|line| indentation(line) >= indentation(table)) {
        if indentation(line) == indentation(table) && !line.trim_start().starts_with(['|', ')', '}']) {
            arms.push(String::new());
        }
        arms.last_mut().unwrap().extend(line.split_whitespace());
    }
    arms
}

/// The routes of an arm such as `(["config"|"mode",_],"GET")=>...`. An arm that only returns an error has none.
fn routes_of_arm(arm: &str) -> Vec<Route> {
    let (pattern, body) = arm.split_once("=>").unwrap_or_else(|| panic!("not an arm: {arm}"));
    if body.trim_start_matches('{').trim_start_matches("return").starts_with("Err(") {
        return Vec::new();
    }
    let [paths, methods] = Vec::from_iter(pattern.split("],"))[..] else { panic!("not a route: {pattern}") };
    let methods = methods.split(|letter: char| !letter.is_ascii_uppercase()).filter(|word| word.len() > 1);
    let methods = Vec::from_iter(methods.map(|method| vec![method.to_owned()]));
    assert!(!methods.is_empty(), "a route without a method: {pattern}");
    let mut all = Vec::new();
    for path in paths.split("]|[") {
        let mut routes = methods.clone();
        for segment in path.split(',') {
            let values = segment.split('|').map(|value| value.split('"').nth(1).unwrap_or(ANY));
            let longer = values.flat_map(|value| {
                routes.iter().map(move |route| [route.clone(), vec![value.to_owned()]].concat())
            });
            routes = longer.collect();
        }
        all.extend(routes);
    }
    all
}
