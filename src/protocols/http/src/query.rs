//! [`Query`]: the parameters in a URL. One that nobody asks for is an error.

use crate::error::HttpError;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use std::str::FromStr;

const REMEDY: &str = "/openapi.json describes the parameters";

/// The parameters that are not taken yet.
#[derive(Debug)]
pub(crate) struct Query {
    given: Vec<(String, Bytes)>,
    known: Vec<&'static str>,
}

/// Decodes one part of a path.
pub(crate) fn decode_path(part: &str) -> String {
    percent_decode_str(part).decode_utf8_lossy().into_owned()
}

/// Parses a time in RFC 3339. Returns milliseconds since the Unix epoch.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    // The plus of a time zone becomes a space in a URL.
    let parse = |text: &str| text.parse::<jiff::Timestamp>().ok();
    let with_plus = || text.rsplit_once(' ').and_then(|(time, zone)| parse(&format!("{time}+{zone}")));
    Some(parse(text).or_else(with_plus)?.as_millisecond())
}

impl Query {
    /// Values stay bytes, because a key need not be text.
    pub(crate) fn parse(text: &str) -> Query {
        let pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode_path(name), Bytes::from_iter(percent_decode_str(&value.replace('+', " "))))
        };
        Query {
            given: text.split('&').filter(|pair| !pair.is_empty()).map(pair).collect(),
            known: Vec::new(),
        }
    }

    /// All values of a parameter that can be repeated.
    pub(crate) fn all(&mut self, name: &'static str) -> Vec<Bytes> {
        self.known.push(name);
        self.given.extract_if(.., |(given, _)| given == name).map(|(_, value)| value).collect()
    }

    /// Removes a parameter without reading it.
    pub(crate) fn ignore(&mut self, name: &str) {
        self.given.retain(|(given, _)| given != name);
    }

    /// The value of a parameter.
    pub(crate) fn bytes(&mut self, name: &'static str) -> Result<Option<Bytes>, HttpError> {
        match &self.all(name)[..] {
            [] => Ok(None),
            [value] => Ok(Some(value.clone())),
            _ => Err(HttpError::invalid(format!("the parameter {name} is repeated"), REMEDY)),
        }
    }

    /// The value of a parameter, converted by `parse`. `expected` describes the valid values.
    pub(crate) fn with<T>(
        &mut self,
        name: &'static str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, HttpError> {
        let wrong = || HttpError::invalid(format!("the parameter {name} must be {expected}"), REMEDY);
        self.bytes(name)?
            .map(|value| str::from_utf8(&value).ok().and_then(parse).ok_or_else(wrong))
            .transpose()
    }

    pub(crate) fn text(&mut self, name: &'static str) -> Result<String, HttpError> {
        Ok(self.with(name, "UTF-8", |text| Some(text.to_owned()))?.unwrap_or_default())
    }

    pub(crate) fn number<T: FromStr + From<u8> + Ord>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<T>, HttpError> {
        self.with(name, "a whole number from 0 on", |text| {
            text.parse().ok().filter(|number| *number >= T::from(0))
        })
    }

    /// A parameter without a value counts as true.
    pub(crate) fn flag(&mut self, name: &'static str) -> Result<Option<bool>, HttpError> {
        let parse = |text: &str| match &*text.to_ascii_lowercase() {
            "" | "true" | "1" | "yes" => Some(true),
            "false" | "0" | "no" => Some(false),
            _ => None,
        };
        self.with(name, "true or false", parse)
    }

    /// Refuses the parameters that are left.
    pub(crate) fn finish(self) -> Result<(), HttpError> {
        let Some((name, _)) = self.given.first() else { return Ok(()) };
        let known = match &self.known[..] {
            [] => "this request has none".to_owned(),
            names => format!("the known ones are {}", names.join(", ")),
        };
        Err(HttpError::invalid(format!("unknown parameter {name:?}; {known}"), REMEDY))
    }
}
