//! The messages of PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) and SCRAM (RFC 5802). Each error is a sentence for the
//! client.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use std::fmt;

type Parsed<T> = Result<T, &'static str>;

const OTHER_USER: &str = "a client cannot act as another user; leave out the authorization id";
/// The longest first message of SCRAM, in bytes. It is kept until the second one arrives.
const MAX_FIRST_BYTES: usize = 4 << 10;

/// The user and the password of PLAIN.
pub(super) fn plain(message: &str) -> Parsed<(&str, &str)> {
    let mut parts = message.split('\0');
    match [parts.next(), parts.next(), parts.next(), parts.next()] {
        [Some(acts_as), Some(user), Some(password), None] if acts_as.is_empty() || acts_as == user => {
            Ok((user, password))
        }
        [Some(_), Some(_), Some(_), None] => Err(OTHER_USER),
        _ => Err("the message of PLAIN is malformed"),
    }
}

/// The authorization id and the token of OAUTHBEARER. Extensions are optional for a server, and none is known.
pub(super) fn bearer(message: &str) -> Parsed<(String, &str)> {
    let (acts_as, pairs) = split_header(message)?;
    let value = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="));
    let token = value.and_then(|value| thalweg_types::access::bearer_token(value.as_bytes()));
    Ok((acts_as, token.ok_or("the message of OAUTHBEARER has no \"auth=Bearer TOKEN\"")?))
}

/// Splits off the header of GS2. Returns its authorization id, and the rest.
fn split_header(message: &str) -> Parsed<(String, &str)> {
    let mut parts = message.splitn(3, ',');
    match [parts.next(), parts.next(), parts.next()] {
        [Some("n" | "y"), Some(""), Some(rest)] => Ok((String::new(), rest)),
        [Some("n" | "y"), Some(acts_as), Some(rest)] => {
            Ok((name(acts_as.strip_prefix("a=").ok_or("the header is malformed")?)?, rest))
        }
        _ => Err("the header is malformed, or asks for channel binding"),
    }
}

/// Decodes a name, in which `=2C` stands for a comma and `=3D` for an equals sign.
fn name(encoded: &str) -> Parsed<String> {
    let is_valid = encoded.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
    is_valid
        .then(|| encoded.replace("=2C", ",").replace("=3D", "="))
        .ok_or("a name has a \"=\" that is not encoded")
}

/// SCRAM after the first message of each side.
pub(super) struct ScramExchange {
    pub user: String,
    pub server_first: String,
    /// The header of the client's message, and the rest of it.
    header: String,
    client_first: String,
    client_nonce: String,
    /// The client's nonce, followed by the server's.
    nonce: String,
}

impl fmt::Debug for ScramExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramExchange")
    }
}

impl ScramExchange {
    /// Reads the client's first message. `salt_of` gives a user's salt and iterations.
    pub(super) fn begin(
        message: &str,
        random: u128,
        salt_of: impl FnOnce(&str) -> (Bytes, u32),
    ) -> Parsed<ScramExchange> {
        let (acts_as, rest) = split_header(message)?;
        let mut fields = rest.split(',');
        let (user, client_nonce) = (
            fields.next().and_then(|one| one.strip_prefix("n=")),
            fields.next().and_then(|one| one.strip_prefix("r=")),
        );
        let both =
            user.zip(client_nonce).filter(|(_, nonce)| !nonce.is_empty() && message.len() <= MAX_FIRST_BYTES);
        let (user, client_nonce) = both.ok_or("the first message of SCRAM is malformed")?;
        let user = name(user)?;
        if !acts_as.is_empty() && acts_as != user {
            return Err(OTHER_USER);
        }
        let ((salt, iterations), nonce) = (salt_of(&user), format!("{client_nonce}{random:032x}"));
        Ok(ScramExchange {
            user,
            server_first: format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt)),
            header: message[..message.len() - rest.len()].to_owned(),
            client_first: rest.to_owned(),
            client_nonce: client_nonce.to_owned(),
            nonce,
        })
    }

    /// Reads the client's final message. Returns what the client has signed, and its proof.
    pub(super) fn finish(&self, message: &str) -> Parsed<(String, Vec<u8>)> {
        const MALFORMED: &str = "the final message of SCRAM is malformed";
        let (signed, proof) = message.rsplit_once(",p=").ok_or(MALFORMED)?;
        let mut fields = signed.split(',');
        let (header, nonce) = (
            fields.next().and_then(|one| one.strip_prefix("c=")),
            fields.next().and_then(|one| one.strip_prefix("r=")),
        );
        let (header, nonce) = header.zip(nonce).ok_or(MALFORMED)?;
        // librdkafka before 2.6.1 puts its own nonce before the whole one.
        let is_nonce = nonce == self.nonce || nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        if !is_nonce || header != STANDARD.encode(&self.header) {
            return Err("the final message of SCRAM is not of this exchange");
        }
        let proof = STANDARD.decode(proof).map_err(|_| MALFORMED)?;
        Ok((format!("{},{},{signed}", self.client_first, self.server_first), proof))
    }
}

/// The server's final message of SCRAM.
pub(super) fn server_final(signature: &[u8]) -> String {
    format!("v={}", STANDARD.encode(signature))
}

/// Reads two messages with all mechanisms. Returns whether they are an exchange of SCRAM in which the server's random
/// number is 0. For fuzzing.
pub fn check_sasl(first: &str, second: &str) -> bool {
    let _ = (plain(first), bearer(first));
    ScramExchange::begin(first, 0, |_| (Bytes::new(), 1))
        .is_ok_and(|exchange| exchange.finish(second).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_and_bearer_messages_are_read() {
        assert_eq!(plain("\0a\0p w"), Ok(("a", "p w")));
        assert_eq!(plain("a\0a\0p"), Ok(("a", "p")));
        assert_eq!(plain("b\0a\0p"), Err(OTHER_USER));
        assert!(plain("a\0p").is_err() && plain("\0a\0p\0").is_err());
        assert_eq!(bearer("n,,\x01auth=Bearer t.t\x01x=y\x01\x01"), Ok((String::new(), "t.t")));
        assert_eq!(bearer("n,a=a=2Cb,\x01x=y\x01auth=bearer t\x01\x01"), Ok(("a,b".to_owned(), "t")));
        assert!(bearer("n,,\x01auth=Basic t\x01\x01").is_err() && bearer("\x01").is_err());
    }

    #[test]
    fn scram_accepts_only_the_two_forms_of_its_nonce() {
        let exchange =
            ScramExchange::begin("n,,n=a=3D2C=2C,r=abc", 7, |_| (Bytes::from("salt"), 4_096)).unwrap();
        let nonce = format!("abc{:032x}", 7);
        assert_eq!(exchange.user, "a=2C,");
        assert_eq!(exchange.server_first, format!("r={nonce},s=c2FsdA==,i=4096"));
        let finish = |header: &str, nonce: &str| exchange.finish(&format!("c={header},r={nonce},p=AQI="));
        let signed = format!("n=a=3D2C=2C,r=abc,{},c=biws,r={nonce}", exchange.server_first);
        assert_eq!(finish("biws", &nonce), Ok((signed, vec![1, 2])));
        assert!(finish("biws", &format!("abc{nonce}")).is_ok());
        for wrong in ["abc", "", &format!("x{nonce}"), &format!("{nonce}x"), &format!("abcabc{nonce}")] {
            assert!(finish("biws", wrong).is_err(), "{wrong}");
        }
        assert!(finish("eSws", &nonce).is_err(), "another header");
        for first in ["p=tls-unique,,n=a,r=b", "n,a=b,n=a,r=b", "n,,n=a=b,r=b", "n,,m=x,n=a,r=b", "n,,n=a,r="]
        {
            assert!(ScramExchange::begin(first, 0, |_| (Bytes::new(), 1)).is_err(), "{first}");
        }
    }
}
