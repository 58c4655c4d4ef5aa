//! [`Codec`]: checks, decodes and encodes the messages of a file in Protobuf.

use crate::data::{Fault, JsonOutput, MAX_DEPTH, Steps, varint};
use crate::json_text::tokens;
use crate::parsed::Referenced;
use prost::Message as _;
use prost::encoding::WireType;
use prost_reflect::{Cardinality, DynamicMessage, FileDescriptor, Kind, MessageDescriptor, SerializeOptions};
use std::collections::HashMap;
use thalweg_proto::ApiError;

const ANY: &str = "google.protobuf.Any";

/// A file that is prepared for data. Its messages and those of its imports have numbers from 0 on.
pub(crate) struct Codec {
    file: FileDescriptor,
    messages: Vec<Message>,
    numbers: HashMap<String, usize>,
    /// The numbers of the file's outermost messages.
    outermost: Vec<usize>,
    /// Whether a message can have an `Any` in it.
    knows_any: bool,
}

/// What the check needs to know of a message.
struct Message {
    descriptor: MessageDescriptor,
    /// With the extensions, and ordered by number.
    fields: Vec<Field>,
    /// The places of the required fields.
    required: Vec<usize>,
    /// The numbers of the messages that are declared in it: with the entries of maps, and without them.
    nested: [Vec<usize>; 2],
    is_any: bool,
}

struct Field {
    number: u32,
    name: String,
    /// The wire type of one value.
    wire_type: WireType,
    cardinality: Cardinality,
    is_string: bool,
    message: Option<usize>,
}

impl Codec {
    pub(crate) fn of(text: &str, referenced: &[Referenced<'_>]) -> Result<Codec, ApiError> {
        let file = super::compile(text, referenced)?;
        let all = || file.parent_pool().all_messages();
        let numbers: HashMap<_, _> = all().map(|message| message.full_name().to_owned()).zip(0..).collect();
        let number_of = |message: MessageDescriptor| numbers[message.full_name()];
        let field = |number, name: &str, kind: Kind, cardinality, is_group| Field {
            number,
            name: name.to_owned(),
            wire_type: if is_group { WireType::StartGroup } else { kind.wire_type() },
            cardinality,
            is_string: kind == Kind::String,
            message: kind.as_message().cloned().map(number_of),
        };
        let message = |descriptor: MessageDescriptor| {
            let own = descriptor
                .fields()
                .map(|f| field(f.number(), f.name(), f.kind(), f.cardinality(), f.is_group()));
            let added = descriptor.extensions();
            let added =
                added.map(|f| field(f.number(), f.full_name(), f.kind(), f.cardinality(), f.is_group()));
            let mut fields = Vec::from_iter(own.chain(added));
            fields.sort_unstable_by_key(|field| field.number);
            let required =
                (0..fields.len()).filter(|at| fields[*at].cardinality == Cardinality::Required).collect();
            let nested = [true, false].map(|with_maps| {
                descriptor
                    .child_messages()
                    .filter(|one| with_maps || !one.is_map_entry())
                    .map(number_of)
                    .collect()
            });
            Message { is_any: descriptor.full_name() == ANY, descriptor, fields, required, nested }
        };
        let (messages, outermost) =
            (Vec::from_iter(all().map(message)), file.messages().map(number_of).collect());
        let has_usual_form = |any: &Message| {
            let fields = any.fields.iter().map(|one| (one.number, one.wire_type, one.message));
            fields.eq([1, 2].map(|number| (number, WireType::LengthDelimited, None)))
        };
        match numbers.get(ANY).map(|any| has_usual_form(&messages[*any])) {
            Some(false) => Err(crate::invalid(format!("{ANY} is not that of Protobuf"))),
            any => Ok(Codec { file, messages, numbers, outermost, knows_any: any.is_some() }),
        }
    }

    /// The number of the message with these indexes. Some clients count the entries of maps among the nested messages,
    /// and others do not. If that makes a difference, the data decides.
    pub(crate) fn message_at(
        &self,
        indexes: &[usize],
        data: &[u8],
        steps: &mut Steps,
    ) -> Result<usize, Fault> {
        let (first, further) = indexes.split_first().unwrap_or((&0, &[]));
        let find = |way: usize| {
            let inner = |outer: usize, index: &usize| self.messages[outer].nested[way].get(*index).copied();
            let found = further.iter().try_fold(*self.outermost.get(*first)?, inner);
            found.filter(|found| further.is_empty() || !self.messages[*found].descriptor.is_map_entry())
        };
        match (find(0), find(1)) {
            (Some(one), Some(other)) if one != other && self.check(one, data, steps).is_err() => Ok(other),
            (one, other) => one
                .or(other)
                .ok_or_else(|| Fault::new(format!("the schema has no message with the indexes {indexes:?}"))),
        }
    }

    /// The number and the indexes of a message of the file. The empty name stands for the first one.
    pub(crate) fn message_named(&self, name: &str) -> Result<(usize, Vec<usize>), String> {
        let names = [format!("{}.{name}", self.file.package_name()), name.trim_start_matches('.').to_owned()];
        let number = if name.is_empty() {
            self.outermost.first().copied()
        } else {
            names.iter().find_map(|name| self.numbers.get(name).copied())
        };
        let found = number.map(|number| (number, &self.messages[number].descriptor));
        let Some((number, message)) =
            found.filter(|(_, one)| one.parent_file() == self.file && !one.is_map_entry())
        else {
            let known =
                Vec::from_iter(self.file.messages().take(20).map(|one| one.name().to_owned())).join(", ");
            return Err(format!(
                "the schema has no message {:?}; it has: {known}",
                crate::shortened(name, 200)
            ));
        };
        // The path has the number of a field of the descriptor before each index.
        Ok((
            number,
            message.path().iter().skip(1).step_by(2).map(|index| index.unsigned_abs() as usize).collect(),
        ))
    }

    /// Checks that the data is a message of this type, without fields that the type lacks.
    pub(crate) fn check(&self, message: usize, mut data: &[u8], steps: &mut Steps) -> Result<(), Fault> {
        self.fields(message, &mut data, None, (steps, 0))
    }

    pub(crate) fn decode(&self, message: usize, data: &[u8], steps: &mut Steps) -> Result<String, Fault> {
        // Filters and people must see each field, with the name that it has in the schema.
        let options = SerializeOptions::new()
            .use_proto_field_name(true)
            .skip_default_fields(false)
            .stringify_64_bit_integers(false);
        JsonOutput::collect(
            steps,
            |steps| self.check(message, data, steps),
            |out| {
                let decoded = DynamicMessage::decode(self.messages[message].descriptor.clone(), data)?;
                Ok(decoded.serialize_with_options(&mut serde_json::Serializer::new(out), &options)?)
            },
        )
    }

    /// Appends the encoding of a text in Protobuf's JSON.
    pub(crate) fn encode(
        &self,
        message: usize,
        json: &str,
        steps: &mut Steps,
        out: &mut Vec<u8>,
    ) -> Result<(), Fault> {
        // The library would round such a number for an integer field. In quotes, it takes it only for other fields.
        let is_rounded = |token: &str| {
            token.contains(['.', 'e', 'E'])
                && token.parse::<f64>().is_ok_and(|number| (9e15..2e19).contains(&number.abs()))
        };
        if tokens(json).any(is_rounded) {
            let quoted = tokens(json)
                .map(|token| if is_rounded(token) { format!("\"{token}\" ") } else { format!("{token} ") });
            self.parse(message, &String::from_iter(quoted))?;
        }
        let encoded = self.parse(message, json)?.encode_to_vec();
        self.check(message, &encoded, steps)?;
        out.extend(encoded);
        Ok(())
    }

    fn parse(&self, message: usize, json: &str) -> Result<DynamicMessage, Fault> {
        let (mut text, mut track) =
            (serde_json::Deserializer::from_str(json), serde_path_to_error::Track::new());
        let tracked = serde_path_to_error::Deserializer::new(&mut text, &mut track);
        let parsed = DynamicMessage::deserialize(self.messages[message].descriptor.clone(), tracked);
        parsed.and_then(|parsed| text.end().map(|()| parsed)).map_err(|error| {
            let fault = Fault::new(if error.is_data() {
                error.to_string()
            } else {
                format!("it is not JSON: {error}")
            });
            match track.path().to_string().as_str() {
                "." | "?" => fault,
                path => fault.in_field(path),
            }
        })
    }

    /// Reads the fields of a message: to the end of the data, or to the end of the group with this number.
    fn fields(
        &self,
        message: usize,
        data: &mut &[u8],
        group: Option<u32>,
        (steps, depth): (&mut Steps, usize),
    ) -> Result<(), Fault> {
        let Message { fields, required, is_any, .. } = &self.messages[message];
        if depth >= MAX_DEPTH {
            return Err(Fault::too_deep());
        }
        // The library's printer looks at each declared field.
        steps.spend(required.len() + fields.len() / 16)?;
        let (mut missing, mut seen, mut of_any) = (required.clone(), Vec::new(), [&[][..]; 2]);
        // The place of the last field, and how many values it has had in a row.
        let mut run = (usize::MAX, 0);
        while group.is_some() || !data.is_empty() {
            steps.spend(1 + (missing.len() + seen.len()) / 16)?;
            let key = varint(data)?;
            let (number, wire_type) = (key >> 3, WireType::try_from(key & 7).ok());
            if wire_type == Some(WireType::EndGroup) && group.map(u64::from) == Some(number) {
                break;
            }
            let Ok(at) = fields.binary_search_by_key(&number, |field| field.number.into()) else {
                return Err(Fault::new(format!("the schema has no field with the number {number}")));
            };
            let field = &fields[at];
            // The library would merge the parts, and so could get an `Any` that was not checked.
            if self.knows_any && field.message.is_some() && field.cardinality != Cardinality::Repeated {
                if seen.contains(&at) {
                    return Err(Fault::new("it occurs twice").in_field(&field.name));
                }
                seen.push(at);
            }
            run = (at, if run.0 == at { run.1 + 1 } else { 0 });
            let bytes = self.value(field, wire_type, data, (steps, depth)).map_err(|fault| {
                let is_item =
                    field.cardinality == Cardinality::Repeated && wire_type == Some(field.wire_type);
                if is_item { fault.in_item(run.1) } else { fault }.in_field(&field.name)
            })?;
            missing.retain(|required| *required != at);
            of_any[at % 2] = bytes;
        }
        if let Some(at) = missing.first() {
            return Err(Fault::new("it is required, and missing").in_field(&fields[*at].name));
        }
        let [url, mut content] = of_any;
        let named = || self.numbers.get(str::from_utf8(url).ok()?.rsplit('/').next()?);
        match is_any.then(named).flatten() {
            Some(inner) => self.fields(*inner, &mut content, None, (steps, depth + 1)),
            None => Ok(()),
        }
    }

    /// Reads one value of a field, or a packed list. Returns its bytes if it has a length.
    fn value<'d>(
        &self,
        field: &Field,
        wire_type: Option<WireType>,
        data: &mut &'d [u8],
        (steps, depth): (&mut Steps, usize),
    ) -> Result<&'d [u8], Fault> {
        let is_number = !matches!(field.wire_type, WireType::LengthDelimited | WireType::StartGroup);
        if is_number
            && field.cardinality == Cardinality::Repeated
            && wire_type == Some(WireType::LengthDelimited)
        {
            let mut packed = skip(WireType::LengthDelimited, data)?;
            while !packed.is_empty() {
                steps.spend(1)?;
                skip(field.wire_type, &mut packed)?;
            }
            return Ok(&[]);
        } else if wire_type != Some(field.wire_type) {
            return Err(Fault::new("it is encoded as another type"));
        } else if let (WireType::StartGroup, Some(group)) = (field.wire_type, field.message) {
            return self.fields(group, data, Some(field.number), (steps, depth + 1)).map(|()| &[][..]);
        }
        let bytes = skip(field.wire_type, data)?;
        match field.message {
            Some(inner) => self.fields(inner, &mut &*bytes, None, (steps, depth + 1))?,
            None if field.is_string && str::from_utf8(bytes).is_err() => {
                return Err(Fault::new("a string is not UTF-8"));
            }
            None => {}
        }
        Ok(bytes)
    }
}

/// Takes one value from the front of the data. Returns its bytes, unless it is a varint.
fn skip<'d>(wire_type: WireType, data: &mut &'d [u8]) -> Result<&'d [u8], Fault> {
    let len = match wire_type {
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::LengthDelimited => usize::try_from(varint(data)?).unwrap_or(usize::MAX),
        WireType::Varint | WireType::StartGroup | WireType::EndGroup => varint(data).map(|_| 0)?,
    };
    data.split_off(..len).ok_or_else(Fault::ends_early)
}
