//! Reads the files in `scripts`. Each entry is a request, and what is [`Expected`] of it:
//!
//! ```text
//! $topic = pay-wages pay-history
//! Fetch partitions { topic: "$topic" } -> denied, finds key value
//! PUT /mode/pay-wages-value {"mode": "IMPORT"}
//!     -> denied
//! ```
//!
//! An RPC has its messages in Protobuf's text format, with ` | ` between them. An indented line continues the entry.
//! A request is sent once for each value of its variables. `id(NAME)` stands for the bytes of a topic's id. `$own` is
//! a name and `$number` is a number that no other session uses.

use prost_reflect::{DynamicMessage, Value};
use std::collections::BTreeMap;
use thalweg_types::TopicId;

/// An entry of a script.
pub struct Entry {
    /// The file and the line.
    pub place: String,
    pub request: String,
    pub expected: Expected,
}

/// The clauses after `->`. In any case, the shop team must get no marker. Without `finds` and `shows`, the super user's
/// request must succeed.
#[derive(Debug, Clone, Default)]
pub struct Expected {
    /// `denied`: each caller of the shop team is told that it lacks a right.
    pub is_denied: bool,
    /// `allowed CALLER...`: the request succeeds for these callers of the shop team.
    pub allowed: Vec<String>,
    /// `finds KIND...`: the super user gets a marker for each value of the variables, and these kinds in all. For other
    /// entries, it uses only the first value of each variable.
    pub finds: Vec<String>,
    /// `finds-later`: the super user's stream gets a marker when the data is written.
    pub finds_later: bool,
    /// `shows TEXT`: the super user's answer has this text, which can be part of an error.
    pub shows: Option<String>,
    /// `keeps FIELD`: the first field with this name in the answer becomes a variable.
    pub keeps: Vec<String>,
    /// `prepares`: the super user sends this request in each session.
    pub prepares: bool,
}

impl Expected {
    /// Whether the super user's answer must have certain content. The request is repeated until it has.
    pub fn names_content(&self) -> bool {
        self.shows.is_some() || !self.finds.is_empty()
    }

    /// Parses clauses with commas between them.
    pub fn parse(clauses: &str) -> Expected {
        let mut expected = Expected::default();
        for clause in clauses.split_terminator(", ") {
            let (name, rest) = clause.split_once(' ').unwrap_or((clause, ""));
            let words = rest.split_whitespace().map(str::to_owned);
            match name {
                "denied" => expected.is_denied = true,
                "allowed" => expected.allowed.extend(words),
                "finds" => expected.finds.extend(words),
                "finds-later" => expected.finds_later = true,
                "shows" => expected.shows = Some(rest.to_owned()),
                "keeps" => expected.keeps.extend(words),
                "prepares" => expected.prepares = true,
                _ => panic!("unknown clause {clause:?}"),
            }
        }
        expected
    }
}

/// The entries of a script.
pub fn read(name: &str) -> Vec<Entry> {
    let path = format!("{}/cluster/access_control/isolation/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let mut joined = Vec::<(usize, String)>::new();
    for (number, line) in (1..).zip(std::fs::read_to_string(path).unwrap().lines()) {
        if line.starts_with(' ') {
            joined.last_mut().unwrap().1 += &format!(" {}", line.trim());
        } else if !line.is_empty() && !line.starts_with('#') {
            joined.push((number, line.to_owned()));
        }
    }
    let entry = |(number, text): &(usize, String)| {
        let (request, clauses) = text.split_once(" -> ").unwrap_or((text, ""));
        Entry {
            place: format!("{name}.txt:{number}"),
            request: request.to_owned(),
            expected: Expected::parse(clauses),
        }
    };
    joined.iter().map(entry).collect()
}

/// The values that requests can use.
#[derive(Debug, Clone, Default)]
pub struct Variables {
    values: BTreeMap<String, Vec<String>>,
    pub topic_ids: BTreeMap<String, TopicId>,
}

impl Variables {
    /// Sets a variable to values with spaces between them.
    pub fn set(&mut self, name: &str, values: &str) {
        self.values.insert(name.to_owned(), values.split(' ').map(str::to_owned).collect());
    }

    /// The values of a variable.
    pub fn get(&self, name: &str) -> &[String] {
        self.values.get(name).unwrap_or_else(|| panic!("${name} is not set"))
    }

    /// Adds the variables that are not set here.
    pub fn extend(&mut self, other: &Variables) {
        for (name, values) in &other.values {
            self.values.entry(name.clone()).or_insert_with(|| values.clone());
        }
        self.topic_ids.extend(other.topic_ids.clone());
    }

    /// Sets a variable to the field of the same name, if the message has one.
    pub fn keep(&mut self, name: &str, message: &DynamicMessage) {
        match field(message, name) {
            Some(Value::String(text)) => self.set(name, &text),
            Some(Value::Bytes(bytes)) => self.set(name, &escaped(&bytes)),
            Some(number) => self.set(name, &number.to_string()),
            None => {}
        }
    }

    /// The request with each combination of the values of its variables.
    pub fn expand(&self, request: &str) -> Vec<String> {
        let names = request.split('$').skip(1).filter_map(|rest| {
            rest.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_').next()
        });
        // A shorter name can be the beginning of a longer one.
        let Some(name) = names.max_by_key(|name| name.len()) else {
            return vec![self.with_topic_ids(request)];
        };
        let with_value = |value: &String| self.expand(&request.replace(&format!("${name}"), value));
        self.get(name).iter().flat_map(with_value).collect()
    }

    fn with_topic_ids(&self, request: &str) -> String {
        let Some((before, rest)) = request.split_once("id(") else { return request.to_owned() };
        let (topic, after) = rest.split_once(')').unwrap();
        format!("{before}\"{}\"{}", escaped(&self.topic_ids[topic].0), self.with_topic_ids(after))
    }
}

/// The first field with this name, at any depth.
fn field(message: &DynamicMessage, name: &str) -> Option<Value> {
    if let Some(value) = message.get_field_by_name(name) {
        return Some(value.into_owned());
    }
    let values =
        message.fields().flat_map(|(_, value)| value.as_list().unwrap_or(std::slice::from_ref(value)));
    values.filter_map(Value::as_message).find_map(|inner| field(inner, name))
}

fn escaped(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect()
}
