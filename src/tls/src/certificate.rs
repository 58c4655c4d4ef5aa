//! [`Certificate`]: the fields of a certificate that webpki does not tell (RFC 5280, 4.1). Nothing here checks a
//! signature.

use std::net::IpAddr;
use std::time::Duration;

use yasna::models::{GeneralizedTime, UTCTime};
use yasna::tags::{TAG_BMPSTRING, TAG_UTCTIME};
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, BERReaderSeq, Tag, parse_ber};

/// What can sign, for error messages.
pub(crate) const SUPPORTED_KEYS: &str =
    "use ECDSA with the curve P-256 or P-384, Ed25519, or RSA with 2,048 to 4,096 bits";

/// The fields of a certificate.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    /// Whether it has version 3. Older versions have no extensions, and so no host names.
    pub(crate) is_v3: bool,
    pub(crate) issuer: Name,
    pub(crate) subject: Name,
    /// When it expires, since 1970.
    pub(crate) not_after: Duration,
    /// The public key with its algorithm, encoded.
    pub(crate) key: Vec<u8>,
    /// The kind of the key, if it is one that cannot be used.
    pub(crate) unsupported_key: Option<&'static str>,
    pub(crate) is_ca: bool,
    pub(crate) has_name_constraints: bool,
    /// Whether it lists the extended key usages `serverAuth` and `clientAuth`.
    pub(crate) has_both_usages: bool,
    /// The IP addresses among its alternative names.
    pub(crate) addresses: Vec<IpAddr>,
}

/// The subject or the issuer of a certificate.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Name {
    der: Vec<u8>,
    pub(crate) common_names: Vec<String>,
}

impl Name {
    /// The name for messages, in quotes.
    pub(crate) fn quoted(&self) -> String {
        format!(
            "{:?}",
            self.common_names.last().map_or("", |name| name).chars().take(100).collect::<String>()
        )
    }
}

impl Certificate {
    /// Parses a certificate in DER. `None` if it is damaged.
    pub(crate) fn parse(der: &[u8]) -> Option<Certificate> {
        let whole = |parts: &mut BERReaderSeq<'_, '_>| {
            let certificate = parts.next().read_sequence(read_fields)?;
            skip_rest(parts).map(|()| certificate)
        };
        parse_ber(der, |reader| reader.read_sequence(whole)).ok()
    }

    fn read_extension(&mut self, parts: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
        let id = parts.next().read_oid()?;
        let _is_critical = parts.read_optional(|reader| reader.read_bool())?;
        let value = parts.next().read_bytes()?;
        match id.components()[..] {
            [2, 5, 29, 17] => {
                let names =
                    parse_ber(&value, |list| list.collect_sequence_of(|name| name.read_tagged_der()))?;
                let addresses = names.iter().filter(|name| name.tag() == Tag::context(7));
                self.addresses = addresses.filter_map(|name| address(name.value())).collect();
            }
            [2, 5, 29, 19] => {
                let is_ca = |parts: &mut BERReaderSeq<'_, '_>| {
                    let is_ca = parts.read_optional(|reader| reader.read_bool())?;
                    skip_rest(parts).map(|()| is_ca == Some(true))
                };
                self.is_ca = parse_ber(&value, |reader| reader.read_sequence(is_ca))?;
            }
            [2, 5, 29, 30] => self.has_name_constraints = true,
            [2, 5, 29, 37] => {
                let usages = parse_ber(&value, |list| list.collect_sequence_of(|usage| usage.read_oid()))?;
                let has = |last| {
                    usages.iter().any(|usage| usage.components()[..] == [1, 3, 6, 1, 5, 5, 7, 3, last])
                };
                self.has_both_usages = has(1) && has(2);
            }
            _ => {}
        }
        Ok(())
    }
}

fn read_fields(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Certificate> {
    let version =
        fields.read_optional(|reader| reader.read_tagged(Tag::context(0), |inner| inner.read_u8()))?;
    let (_serial, _signature) = (fields.next().read_der()?, fields.next().read_der()?);
    let issuer = read_name(fields.next())?;
    let not_after = fields.next().read_sequence(|times| {
        times.next().read_der()?;
        read_time(times.next())
    })?;
    let subject = read_name(fields.next())?;
    let key = fields.next().read_der()?;
    let unsupported_key = parse_ber(&key, |reader| reader.read_sequence(unsupported_key))?;
    let is_v3 = version == Some(2);
    let mut certificate =
        Certificate { is_v3, issuer, subject, not_after, key, unsupported_key, ..Certificate::default() };
    while let Some(field) = fields.read_optional(|reader| reader.read_tagged_der())? {
        if field.tag() == Tag::context(3) {
            parse_ber(field.value(), |list| {
                list.read_sequence_of(|one| one.read_sequence(|parts| certificate.read_extension(parts)))
            })?;
        }
    }
    Ok(certificate)
}

fn skip_rest(parts: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while parts.read_optional(|reader| reader.read_der())?.is_some() {}
    Ok(())
}

fn read_name(reader: BERReader<'_, '_>) -> ASN1Result<Name> {
    let (der, mut common_names) = (reader.read_der()?, Vec::new());
    let mut attribute = |parts: &mut BERReaderSeq<'_, '_>| {
        let is_common_name = parts.next().read_oid()?.components()[..] == [2, 5, 4, 3];
        let text = match parts.next().lookahead_tag()? {
            TAG_BMPSTRING => Some(parts.next().read_bmp_string()?),
            _ => String::from_utf8(parts.next().read_tagged_der()?.value().to_vec()).ok(),
        };
        common_names.extend(text.filter(|_| is_common_name));
        Ok(())
    };
    parse_ber(&der, |list| {
        list.read_sequence_of(|set| set.read_set_of(|one| one.read_sequence(&mut attribute)))
    })?;
    Ok(Name { der, common_names })
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<Duration> {
    let field = reader.read_tagged_der()?;
    // The time in a certificate is digits and a `Z` (RFC 5280). The library panics for some other forms.
    let text = Some(field.value())
        .filter(|text| text.strip_suffix(b"Z").is_some_and(|digits| digits.iter().all(u8::is_ascii_digit)));
    let seconds = text.and_then(|text| match field.tag() {
        TAG_UTCTIME => UTCTime::parse(text).map(|time| time.datetime().unix_timestamp()),
        _ => GeneralizedTime::parse(text).map(|time| time.datetime().unix_timestamp()),
    });
    let seconds = seconds.ok_or_else(|| ASN1Error::new(ASN1ErrorKind::Invalid))?;
    Ok(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

fn unsupported_key(parts: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Option<&'static str>> {
    /// The size of an encoded RSA key with 2,048 bits.
    const MIN_RSA_BYTES: usize = 266;
    let (algorithm, curve) = parts.next().read_sequence(|parts| {
        let ids = (parts.next().read_oid()?, parts.read_optional(|reader| reader.read_oid())?);
        skip_rest(parts).map(|()| ids)
    })?;
    let key = parts.next().read_der()?;
    Ok(match (&algorithm.components()[..], curve.as_ref().map(|curve| &curve.components()[..])) {
        ([1, 2, 840, 113_549, 1, 1, 1], _) => {
            (key.len() < MIN_RSA_BYTES).then_some("an RSA key with fewer than 2,048 bits")
        }
        ([1, 3, 101, 112], _) | (_, Some([1, 2, 840, 10_045, 3, 1, 7] | [1, 3, 132, 0, 34])) => None,
        (_, Some([1, 3, 132, 0, 35])) => Some("an ECDSA key with the curve P-521"),
        ([1, 2, 840, 10_045, 2, 1], _) => Some("an ECDSA key with an unusual curve"),
        ([1, 2, 840, 113_549, 1, 1, 10], _) => Some("a key of the type RSA-PSS"),
        ([1, 3, 101, 113], _) => Some("an Ed448 key"),
        _ => Some("a key of an unknown type"),
    })
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_in_utc_are_read() {
        let time = |text: &str| {
            parse_ber(&[&[0x18, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat(), read_time).ok()
        };
        assert_eq!(time("20330518033320Z"), Some(Duration::from_secs(2_000_000_000)));
        assert_eq!(time("99991231235960Z"), time("99991231235959Z"));
        for odd in ["99991231235959-2359", "99991231235959-2359Z", "9999123123.9999999999999Z", "Z"] {
            assert_eq!(time(odd), None, "{odd}");
        }
    }
}
