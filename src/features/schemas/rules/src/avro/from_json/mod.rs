//! Encodes JSON in Avro. It accepts what [`to_json`](super::to_json) prints, with times in either form.

mod union;

use super::binary::{write_bytes, write_count};
use super::decimal::Decimal;
use super::simple::{self, JsonOrigin};
use super::types::{Field, Kind, Logical, ROOT, Record, Type, TypeId, Types};
use crate::data::{Fault, MAX_DEPTH, MAX_JSON_BYTES, Members, Part, Steps, members};
use crate::shortened;
use serde_json::value::RawValue;

/// The most bytes of an encoded value. Defaults can make it much longer than its JSON.
const MAX_ENCODED_BYTES: usize = 2 * MAX_JSON_BYTES;

/// How a writer chooses [`BytesForm::Base64`].
const BASE64_OPTION: &str = "--avro-base64 on the command line, avro_base64 over HTTP and gRPC, \"Avro bytes are base64\" in the console";

/// The form in which a writer's JSON has the type `bytes`.
///
/// "test" is three bytes in base64, and four in Avro's own JSON. The type `fixed` needs no choice, because base64 always
/// has more characters than bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BytesForm {
    /// The writer has not said it, so only empty bytes are accepted.
    Unknown,
    /// Base64, as decoding prints it.
    Base64,
}

/// The encoding of a field's default.
pub(super) fn encode_default(types: &Types, field: &Field, steps: &mut Steps) -> Result<Vec<u8>, Fault> {
    let mut writer = Writer::new(types, Part::Value, BytesForm::Unknown, steps);
    writer.default(field, 0)?;
    Ok(writer.out)
}

/// If the schema is a string, the text needs no quotes.
pub(super) fn encode(
    types: &Types,
    part: Part,
    text: &str,
    bytes_form: BytesForm,
    steps: &mut Steps,
) -> Result<Vec<u8>, Fault> {
    let mut writer = Writer::new(types, part, bytes_form, steps);
    let json = serde_json::from_str::<&RawValue>(text).map(RawValue::get);
    let is_quoted = json.as_ref().is_ok_and(|json| json.starts_with('"'));
    if matches!(types[ROOT].kind, Kind::String) && !is_quoted {
        write_bytes(text.as_bytes(), &mut writer.out);
    } else {
        writer.value(ROOT, json.map_err(|error| Fault::new(format!("it is not JSON: {error}")))?, 0)?;
    }
    Ok(writer.out)
}

struct Writer<'a> {
    types: &'a Types,
    steps: &'a mut Steps,
    part: Part,
    source: JsonOrigin,
    bytes_form: BytesForm,
    /// How many of the writer's values have fitted their types. It tells how far a branch of a union has come.
    fitted: usize,
    /// Whether a part is ambiguous or over a limit. That is no reason for a union around it to choose another branch.
    is_refused: bool,
    /// Whether a union or a record so far has had another form than decoding prints.
    has_other_form: bool,
    out: Vec<u8>,
}

impl<'a> Writer<'a> {
    fn new(types: &'a Types, part: Part, bytes_form: BytesForm, steps: &'a mut Steps) -> Self {
        Writer {
            types,
            steps,
            part,
            source: JsonOrigin::Writer,
            bytes_form,
            fitted: 0,
            is_refused: false,
            has_other_form: false,
            out: Vec::new(),
        }
    }

    fn value(&mut self, id: TypeId, json: &str, depth: usize) -> Result<(), Fault> {
        // Each level reads the text again, and so does each branch of a union.
        self.steps.spend(4 + json.len() / 8)?;
        let types = self.types;
        match &types[id].kind {
            _ if depth > MAX_DEPTH => {
                self.is_refused = true;
                Err(Fault::too_deep())
            }
            _ if self.out.len() > MAX_ENCODED_BYTES => {
                self.is_refused = true;
                Err(Fault::new("the encoded value is too large"))
            }
            Kind::Union(branches) => self.union(branches, json, depth + 1),
            Kind::Record(record) if json.starts_with('{') => self.record(record, &members(json)?, depth + 1),
            Kind::Map(values) if json.starts_with('{') => self.map(*values, &members(json)?, depth + 1),
            Kind::Array(items) if json.starts_with('[') => self.array(*items, json, depth + 1),
            _ => self.simple(&types[id], json),
        }
    }

    fn simple(&mut self, of: &Type, json: &str) -> Result<(), Fault> {
        let start = self.out.len();
        simple::encode(of, json, self.source, &mut self.out)
            .ok_or_else(|| unexpected(&expected(of, self.bytes_form), json))?;
        if self.source == JsonOrigin::Writer {
            self.check_bytes_form(of, json)?;
            self.fitted += 1;
        }
        // A short number can be a long decimal.
        self.steps.spend((self.out.len() - start) / 4)
    }

    /// Refuses a text that was read as base64, unless the writer has chosen that form.
    fn check_bytes_form(&mut self, of: &Type, json: &str) -> Result<(), Fault> {
        let is_base64 = matches!(of.kind, Kind::Bytes) && json.starts_with('"') && json != r#""""#;
        if !is_base64 || self.bytes_form == BytesForm::Base64 {
            return Ok(());
        }
        self.is_refused = true;
        Err(Fault::new(format!(
            "its bytes can be base64, or one character each as in Avro's own JSON; send base64, and say so with \
             {BASE64_OPTION}"
        )))
    }

    fn record(&mut self, record: &Record, given: &Members<'_>, depth: usize) -> Result<(), Fault> {
        if let Some(unknown) = given.keys().find(|name| record.field(name).is_none()) {
            let why = if record.aliases.contains(unknown) {
                "this is an alias; use the name of the field"
            } else {
                "the schema has no such field"
            };
            return Err(Fault::new(why).in_field(unknown));
        }
        for field in &record.fields {
            let written = match given.get(&field.name) {
                Some(json) => self.value(field.type_id, json, depth),
                None => self.default(field, depth),
            };
            written.map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn default(&mut self, field: &Field, depth: usize) -> Result<(), Fault> {
        let json = field.default.as_ref().ok_or_else(|| Fault::new("it is missing, and has no default"))?;
        self.has_other_form = true;
        let outer = std::mem::replace(&mut self.source, JsonOrigin::Default);
        let written = self.value(field.type_id, json, depth);
        self.source = outer;
        match written {
            Err(fault) if outer == JsonOrigin::Writer && !fault.is_within() => {
                Err(Fault::new(format!("it is missing, and its default does not fit: {fault}")))
            }
            other => other,
        }
    }

    fn map(&mut self, values: TypeId, given: &Members<'_>, depth: usize) -> Result<(), Fault> {
        self.begin_block(given.len());
        for (key, json) in given {
            write_bytes(key.as_bytes(), &mut self.out);
            self.value(values, json, depth).map_err(|fault| fault.in_field(key))?;
        }
        write_count(0, &mut self.out);
        Ok(())
    }

    fn array(&mut self, items: TypeId, json: &str, depth: usize) -> Result<(), Fault> {
        let given: Vec<&RawValue> = serde_json::from_str(json).map_err(Fault::new)?;
        self.begin_block(given.len());
        for (index, item) in given.into_iter().enumerate() {
            self.value(items, item.get(), depth).map_err(|fault| fault.in_item(index))?;
        }
        write_count(0, &mut self.out);
        Ok(())
    }

    /// Writes the count of items. An empty array or map has only the zero that ends it.
    fn begin_block(&mut self, count: usize) {
        if count > 0 {
            write_count(count, &mut self.out);
        }
    }
}

/// The JSON that a type needs, for people.
fn expected(of: &Type, bytes_form: BytesForm) -> String {
    let name = of.branch_name();
    match (&of.kind, of.logical) {
        (_, Some(Logical::Decimal(Decimal { precision, scale }))) => {
            format!(
                "a decimal without quotes, of at most {precision} digits, {scale} of them after the point"
            )
        }
        (_, Some(Logical::Time(time))) => {
            format!("{name} or a text like \"{}\"", time.text(0).unwrap_or_default())
        }
        (Kind::Float | Kind::Double, _) => format!("a number that a {name} can hold"),
        (Kind::Bytes, _) if bytes_form == BytesForm::Unknown => {
            format!("bytes in base64 (with {BASE64_OPTION})")
        }
        (Kind::Bytes, _) => "bytes in base64".to_owned(),
        (Kind::Fixed(size), _) => format!("{size} bytes in base64"),
        (Kind::Enum(of), _) => {
            let first = Vec::from_iter(of.symbols.iter().take(20).map(|symbol| shortened(symbol, 150)));
            format!("one of {}", shortened(&first.join(", "), 150))
        }
        (Kind::Record(_), _) => format!("an object for {name}"),
        _ => name.to_owned(),
    }
}

fn unexpected(expected: &str, json: &str) -> Fault {
    Fault::new(format!("expected {expected}, and not {}", shortened(json, 40)))
}
