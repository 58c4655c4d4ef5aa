//! [`Codec`]: checks, decodes and encodes data in Avro's binary encoding.

use super::print::{self, Definitions, NO_NAMESPACE, Style};
use super::{from_json, to_json};
use crate::data::{Fault, JsonOutput, MAX_DEPTH, Steps, zigzag};
use crate::parsed::Referenced;
use crate::{invalid, json_text};
use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, ResolvedSchema, UnionSchema};
use apache_avro::writer::datum::GenericDatumWriter;
use std::collections::HashMap;
use thalweg_proto::ApiError;

/// A schema that is prepared for data.
#[ouroboros::self_referencing]
pub(crate) struct Codec {
    schema: Box<Schema>,
    #[borrows(schema)]
    #[covariant]
    parts: Parts<'this>,
}

struct Parts<'a> {
    names: Names<'a>,
    reader: GenericDatumReader<'a>,
    writer: GenericDatumWriter<'a>,
}

/// The named types of a schema.
pub(super) struct Names<'a>(HashMap<&'a apache_avro::schema::Name, &'a Schema>);

impl<'a> Names<'a> {
    /// The type that a name stands for. Other types stay as they are.
    pub(super) fn resolve(&self, schema: &'a Schema) -> &'a Schema {
        match schema {
            Schema::Ref { name } => self.0.get(name).copied().unwrap_or(schema),
            _ => schema,
        }
    }
}

impl Codec {
    pub(crate) fn of(text: &str, referenced: &[Referenced<'_>]) -> Result<Codec, ApiError> {
        // The library counts the use of a name as a level too.
        apache_avro::util::max_decode_recursion_depth(2 * MAX_DEPTH + 2);
        let (schema, _) = json_text::parse(text)?;
        let others = referenced.iter().map(|one| Ok(json_text::parse(one.text)?.0));
        let others = others.collect::<Result<Vec<_>, ApiError>>()?;
        let definitions = Definitions::of(&others)?;
        let parse = |style| Schema::parse(print::print(&schema, &definitions, style)?).map_err(invalid);
        // A logical type that is not valid counts as none.
        let schema = parse(Style::Data).or_else(|_| parse(Style::Library))?;
        let codec = Codec::try_new(Box::new(schema), |schema| {
            let resolved = ResolvedSchema::new(schema)?;
            let named = resolved.get_names().values().filter_map(|named| Some((named.name()?, *named)));
            Ok::<_, apache_avro::Error>(Parts {
                names: Names(named.collect()),
                reader: GenericDatumReader::builder(schema).build()?,
                writer: GenericDatumWriter::builder(schema).validate(false).build()?,
            })
        });
        codec.map_err(invalid)
    }

    /// Whether the whole schema is bytes. Confluent's serializers then write them without their length.
    fn is_raw(&self) -> bool {
        matches!(
            **self.borrow_schema(),
            Schema::Bytes | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Bytes, .. })
        )
    }

    /// Checks that the data is one value of the schema.
    pub(crate) fn check(&self, data: &[u8], steps: &mut Steps) -> Result<(), Fault> {
        if self.is_raw() {
            return Ok(());
        }
        let mut check = Check { names: &self.borrow_parts().names, data, steps };
        check.value(self.borrow_schema(), 0)?;
        match check.data.len() {
            0 => Ok(()),
            left => Err(Fault::new(format!("{left} bytes are left after the last field"))),
        }
    }

    pub(crate) fn decode(&self, data: &[u8], steps: &mut Steps) -> Result<String, Fault> {
        let Parts { names, reader, .. } = self.borrow_parts();
        JsonOutput::collect(
            steps,
            |steps| self.check(data, steps),
            |out| {
                let mut length = Vec::new();
                if self.is_raw() {
                    prost::encoding::encode_varint(2 * data.len() as u64, &mut length);
                }
                let value = reader
                    .read_value(&mut std::io::Read::chain(&*length, data))
                    .map_err(std::io::Error::other)?;
                to_json::print(names, self.borrow_schema(), &value, out)
            },
        )
    }

    /// Appends the encoding of a JSON text.
    pub(crate) fn encode(&self, json: &str, steps: &mut Steps, out: &mut Vec<u8>) -> Result<(), Fault> {
        let Parts { names, writer, .. } = self.borrow_parts();
        let value = from_json::parse(names, self.borrow_schema(), json, steps)?;
        let encoded = writer.write_value_to_vec(value).map_err(Fault::new)?;
        let mut payload = &*encoded;
        if self.is_raw() {
            zigzag(&mut payload)?;
        }
        out.extend_from_slice(payload);
        Ok(())
    }
}

/// The name of a type, as in the JSON of a union.
pub(super) fn type_name(schema: &Schema) -> String {
    let plain = match schema {
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int => "int",
        Schema::Long => "long",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::String => "string",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        _ => "bytes",
    };
    let full =
        |name: &apache_avro::schema::Name| name.fullname(None).replace(&format!("{NO_NAMESPACE}."), "");
    schema.name().map_or_else(|| plain.to_owned(), full)
}

/// Whether the JSON of a union names its branch. It does not if there is only one besides null.
pub(super) fn names_branch(union: &UnionSchema) -> bool {
    union.variants().len() - usize::from(union.is_nullable()) > 1
}

/// Reads data without keeping it.
struct Check<'a, 's> {
    names: &'a Names<'s>,
    data: &'a [u8],
    steps: &'a mut Steps,
}

impl<'a, 's> Check<'a, 's> {
    fn value(&mut self, schema: &'s Schema, depth: usize) -> Result<(), Fault> {
        match self.names.resolve(schema) {
            _ if depth > MAX_DEPTH => Err(Fault::too_deep()),
            Schema::Null => Ok(()),
            Schema::Boolean if self.take(1)?[0] > 1 => Err(Fault::new("a boolean is neither 0 nor 1")),
            Schema::Boolean => Ok(()),
            Schema::Int => i32::try_from(zigzag(&mut self.data)?)
                .map(drop)
                .map_err(|_| Fault::new("an int is too large")),
            Schema::Long => zigzag(&mut self.data).map(drop),
            Schema::Float => self.take(4).map(drop),
            Schema::Double => self.take(8).map(drop),
            Schema::String => self.string().map(drop),
            Schema::Fixed(fixed)
            | Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Fixed(fixed), .. }) => {
                self.take(fixed.size).map(drop)
            }
            Schema::Enum(named) => self.one_of(&named.symbols, "symbol").map(drop),
            Schema::Union(union) => {
                let branch = self.one_of(union.variants(), "branch")?;
                self.value(branch, depth + 1)
            }
            Schema::Record(record) => record.fields.iter().try_for_each(|field| {
                // A decoded record has a copy of each name.
                self.steps.spend(1 + field.name.len() / 32)?;
                self.value(&field.schema, depth + 1).map_err(|fault| fault.in_field(&field.name))
            }),
            Schema::Array(array) => self.items(|check, index| {
                check.value(&array.items, depth + 1).map_err(|fault| fault.in_item(index))
            }),
            Schema::Map(map) => self.items(|check, _| {
                let key = check.string()?;
                check.value(&map.types, depth + 1).map_err(|fault| fault.in_field(key))
            }),
            // `Style::Data` leaves only bytes and decimals.
            _ => self.bytes().map(drop),
        }
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], Fault> {
        self.data.split_off(..len).ok_or_else(Fault::ends_early)
    }

    fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let len = usize::try_from(zigzag(&mut self.data)?).map_err(|_| Fault::new("a length is negative"))?;
        self.take(len)
    }

    fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| Fault::new("a string is not UTF-8"))
    }

    fn one_of<T>(&mut self, all: &'s [T], what: &str) -> Result<&'s T, Fault> {
        let index = zigzag(&mut self.data)?;
        let found = usize::try_from(index).ok().and_then(|index| all.get(index));
        found.ok_or_else(|| Fault::new(format!("there is no {what} with the number {index}")))
    }

    /// Reads the blocks of an array or a map.
    fn items(&mut self, mut item: impl FnMut(&mut Self, usize) -> Result<(), Fault>) -> Result<(), Fault> {
        let mut done = 0;
        loop {
            let count = match zigzag(&mut self.data)? {
                0 => return Ok(()),
                // The block's size follows.
                count @ ..0 => zigzag(&mut self.data).map(|_| count)?,
                count => count,
            };
            let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
            self.steps.spend(count)?;
            (done..done + count).try_for_each(|index| item(self, index))?;
            done += count;
        }
    }
}
