//! Prints a message as JSON. [`from_json`](super::from_json) gives an equal message again.

use super::content::{Content, last_or_default};
use super::scalars::{self, Key};
use super::types::{Field, Message, Shape, Types};
use super::well_known::{Form, JsonType, mask_text};
use super::wire::{Value, whole};
use super::{TYPE_URL, UNKNOWN};
use crate::data::{BYTES_OF_STEP, Fault, MAX_DEPTH, MAX_JSON_BYTES, MAX_VALUES, Steps, Times};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;

pub(super) fn print(
    types: &Types,
    message: usize,
    data: &[u8],
    times: Times,
    steps: &mut Steps,
) -> Result<String, Fault> {
    let mut printer =
        Printer { types, times, steps, out: Vec::new(), paid_bytes: 0, values: 0, is_too_deep: false };
    printer.message(&types[message], &whole(data), 0)?;
    printer.pay_for_output()?;
    String::from_utf8(printer.out).map_err(Fault::new)
}

struct Printer<'a> {
    types: &'a Types,
    times: Times,
    steps: &'a mut Steps,
    out: Vec<u8>,
    /// The bytes of the output for which steps have been spent.
    paid_bytes: usize,
    /// The number of values that have been read.
    values: usize,
    is_too_deep: bool,
}

impl<'a> Printer<'a> {
    fn read(
        &mut self,
        message: &'a Message,
        parts: &[Value<'a>],
        depth: usize,
    ) -> Result<Content<'a>, Fault> {
        if depth >= MAX_DEPTH {
            self.is_too_deep = true;
            return Err(Fault::too_deep());
        }
        // Printing looks at each declared field.
        self.steps.spend(2 + message.fields.len() / 8)?;
        Content::read(message, parts, &mut self.values, self.steps)
    }

    fn message(&mut self, message: &'a Message, parts: &[Value<'a>], depth: usize) -> Result<(), Fault> {
        let content = self.read(message, parts, depth)?;
        match message.form {
            Form::Value => self.json_value(&content, depth),
            Form::Collection => {
                content.check_all_known()?;
                self.field(&message.fields[0], &content.values, depth)
            }
            _ if !content.unknown.is_empty() => self.object(&content, depth),
            Form::Wrapper => self.field(&message.fields[0], &content.values, depth),
            Form::Any => self.any(scalars::text(content.scalar(0))?, content.scalar(1), depth),
            _ => match self.text_of(&content) {
                Some(text) => scalars::write(text, &mut self.out),
                None => self.object(&content, depth),
            },
        }
    }

    /// The text of a message that is shown as a string.
    fn text_of(&self, content: &Content<'_>) -> Option<String> {
        match content.message.form {
            form if form.is_ordinary() && self.times == Times::Plain => None,
            Form::Time(time) => {
                let fields = content.message.fields.iter().enumerate();
                let numbers =
                    fields.map(|(place, field)| scalars::integer(field, content.scalar(place)).ok());
                time.text(&numbers.collect::<Option<Vec<_>>>()?)
            }
            Form::FieldMask => {
                let paths = content.values.iter().map(|path| str::from_utf8(path.bytes).ok());
                mask_text(&paths.collect::<Option<Vec<_>>>()?)
            }
            _ => None,
        }
    }

    fn object(&mut self, content: &Content<'a>, depth: usize) -> Result<(), Fault> {
        self.out.push(b'{');
        self.members(content, depth)?;
        self.out.push(b'}');
        Ok(())
    }

    /// Prints the fields, then the extensions, and then the unknown fields.
    fn members(&mut self, content: &Content<'a>, depth: usize) -> Result<(), Fault> {
        let fields = content.message.fields.iter().enumerate();
        let own = fields.clone().filter(|(_, field)| !field.is_extension);
        for (place, field) in own.chain(fields.filter(|(_, field)| field.is_extension)) {
            let values = content.at(place);
            if !values.is_empty() || (field.shape != Shape::Optional && !field.is_extension) {
                self.name(&field.name)?;
                self.field(field, values, depth).map_err(|fault| fault.in_field(&field.name))?;
            }
        }
        if content.unknown.is_empty() { Ok(()) } else { self.unknown(&content.unknown) }
    }

    fn unknown(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.name(UNKNOWN)?;
        scalars::write(STANDARD.encode(bytes), &mut self.out)
    }

    fn field(&mut self, field: &Field, values: &[Value<'a>], depth: usize) -> Result<(), Fault> {
        match field.shape {
            Shape::Implicit | Shape::Optional | Shape::Required => self.single(field, values, depth),
            Shape::List { .. } => self.list(field, values, depth),
            Shape::Map { entry } => self.map(&self.types[entry], values, depth + 1),
        }
    }

    fn single(&mut self, field: &Field, values: &[Value<'a>], depth: usize) -> Result<(), Fault> {
        match field.message {
            Some(inner) => self.message(&self.types[inner], values, depth + 1),
            None => scalars::print(field, last_or_default(field, values), &mut self.out),
        }
    }

    fn list(&mut self, field: &Field, items: &[Value<'a>], depth: usize) -> Result<(), Fault> {
        self.out.push(b'[');
        for (index, item) in items.iter().enumerate() {
            self.separate()?;
            self.single(field, &[*item], depth).map_err(|fault| fault.in_item(index))?;
        }
        self.out.push(b']');
        Ok(())
    }

    /// Of several entries with the same key, the last one counts.
    fn map(&mut self, entry: &'a Message, entries: &[Value<'a>], depth: usize) -> Result<(), Fault> {
        let mut by_key = BTreeMap::new();
        for one in entries {
            let content = self.read(entry, &[*one], depth)?;
            content.check_all_known()?;
            by_key.insert(Key::of(&entry.fields[0], content.scalar(0))?, content.at(1).to_vec());
        }
        self.out.push(b'{');
        for (key, values) in by_key {
            let name = key.into_name();
            self.name(&name)?;
            self.single(&entry.fields[1], &values, depth).map_err(|fault| fault.in_field(&name))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Prints a `google.protobuf.Value`.
    fn json_value(&mut self, content: &Content<'a>, depth: usize) -> Result<(), Fault> {
        content.check_all_known()?;
        let Some(&Value { place, .. }) = content.values.last() else {
            return Err(Fault::new("JSON has no form for a google.protobuf.Value without a kind"));
        };
        let field = &content.message.fields[place];
        if place == JsonType::Null as usize {
            return match scalars::integer(field, content.scalar(place))? {
                0 => scalars::write((), &mut self.out),
                number => Err(Fault::new(format!("JSON has no form for the null_value {number}"))),
            };
        }
        if place == JsonType::Number as usize {
            let number = f64::from_bits(scalars::bits(field, content.scalar(place))?);
            if !number.is_finite() {
                return Err(Fault::new(format!("JSON has no form for {number} in a google.protobuf.Value")));
            }
        }
        self.single(field, content.at(place), depth)
    }

    /// Prints an `Any`. Its message stays bytes if the schema lacks its type, or if it does not fit that type.
    fn any(&mut self, url: &str, bytes: &'a [u8], depth: usize) -> Result<(), Fault> {
        self.out.push(b'{');
        if !url.is_empty() || !bytes.is_empty() {
            self.name(TYPE_URL)?;
            scalars::write(url, &mut self.out)?;
            let start = self.out.len();
            match self.types.at_url(url).map(|inner| self.content_of_any(inner, bytes, depth + 1)) {
                Some(Ok(())) => {}
                Some(Err(fault)) if self.is_over_a_limit() => return Err(fault),
                Some(Err(_)) | None => {
                    self.pay_for_output()?;
                    self.out.truncate(start);
                    self.paid_bytes = start;
                    self.unknown(bytes)?;
                }
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    fn content_of_any(&mut self, message: &'a Message, bytes: &'a [u8], depth: usize) -> Result<(), Fault> {
        if message.form.is_ordinary() {
            let content = self.read(message, &whole(bytes), depth)?;
            self.members(&content, depth)
        } else {
            self.name("value")?;
            self.message(message, &whole(bytes), depth)
        }
    }

    /// Begins a member of an object.
    fn name(&mut self, name: &str) -> Result<(), Fault> {
        self.separate()?;
        scalars::write(name, &mut self.out)?;
        self.out.push(b':');
        Ok(())
    }

    /// Prints a comma, unless an object or an array has just begun.
    fn separate(&mut self) -> Result<(), Fault> {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
        self.pay_for_output()
    }

    fn pay_for_output(&mut self) -> Result<(), Fault> {
        let steps = self.out.len() / BYTES_OF_STEP - self.paid_bytes / BYTES_OF_STEP;
        self.paid_bytes = self.out.len();
        if self.out.len() > MAX_JSON_BYTES || self.steps.spend(steps).is_err() {
            return Err(Fault::new("it is too large as JSON"));
        }
        Ok(())
    }

    fn is_over_a_limit(&self) -> bool {
        self.is_too_deep || self.values > MAX_VALUES || self.steps.is_exceeded
    }
}
