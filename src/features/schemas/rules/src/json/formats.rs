//! [`Format`]: the values of the keyword `format` that can be checked.

use super::pattern::{Pattern, Room};
use crate::data::{Fault, Steps};
use boon::{Compiler, SchemaIndex, Schemas, SchemeUrlLoader};
use referencing::{Iri, IriRef};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The formats of the specification.
const NAMES: [&str; 19] = [
    "date",
    "date-time",
    "duration",
    "email",
    "hostname",
    "idn-email",
    "idn-hostname",
    "ipv4",
    "ipv6",
    "iri",
    "iri-reference",
    "json-pointer",
    "regex",
    "relative-json-pointer",
    "time",
    "uri",
    "uri-reference",
    "uri-template",
    "uuid",
];

/// A schema for each format. The library offers its checks only through schemas.
static CHECKS: LazyLock<(Schemas, BTreeMap<&str, SchemaIndex>)> = LazyLock::new(|| {
    let mut schemas = Schemas::new();
    let mut compiler = Compiler::new();
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler.enable_format_assertions();
    let indexes = NAMES.map(|name| {
        let address = format!("thalweg:/{name}");
        compiler.add_resource(&address, json!({"format": name})).expect("the address is valid");
        (name, compiler.compile(&address, &mut schemas).expect("the schema is valid"))
    });
    (schemas, indexes.into())
});

/// The grammar of RFC 6570.
static URI_TEMPLATE: LazyLock<Pattern> = LazyLock::new(|| {
    let escape = "%[0-9A-Fa-f]{2}";
    let literal = r#"[^\0- "%<>\\^`{|}\x7f]"#;
    let variable = format!(r"(?:\w|{escape})(?:\.?(?:\w|{escape}))*(?::[1-9]\d{{0,3}}|\*)?");
    let template = format!(r"^(?:{literal}|{escape}|\{{[+#./;?&=,!@|]?{variable}(?:,{variable})*\}})*$");
    Pattern::new(&template, &mut Room::default())
});

#[derive(Debug, Clone, Copy)]
pub(super) struct Format(&'static str);

impl Format {
    pub(super) fn named(name: &str) -> Option<Format> {
        NAMES.into_iter().find(|known| *known == name).map(Format)
    }

    pub(super) fn name(self) -> &'static str {
        self.0
    }

    /// Whether a text has this format. Fails if the steps are used up.
    pub(super) fn allows(self, text: &str, steps: &mut Steps) -> Result<bool, Fault> {
        steps.spend(16 + text.len())?;
        match self.0 {
            "regex" => {
                let mut room = Room::default();
                let is_valid = Pattern::is_valid(text, &mut room);
                steps.spend(room.used() / 8)?;
                Ok(is_valid)
            }
            // The library's checks of these need tables of Unicode that the program leaves out.
            "idn-email" => Format("email").allows(&as_ascii(text), steps),
            "idn-hostname" => Format("hostname").allows(&as_ascii(text), steps),
            "iri" => Ok(Iri::parse(text).is_ok()),
            "iri-reference" => Ok(IriRef::parse(text).is_ok()),
            "uri-template" => URI_TEMPLATE.is_match(text, steps),
            "email" if text.starts_with('@') => Ok(false),
            name => {
                let (schemas, indexes) = &*CHECKS;
                Ok(schemas.validate(&Value::from(text), indexes[name]).is_ok())
            }
        }
    }
}

/// The text with a letter in place of each character outside ASCII.
fn as_ascii(text: &str) -> String {
    text.replace(|one: char| !one.is_ascii(), "a")
}
