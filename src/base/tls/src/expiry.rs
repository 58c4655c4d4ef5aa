//! [`Expiry`]: when a certificate ends, and the warning before that.

use std::time::{Duration, SystemTime};

use crate::certificate::Certificate;

/// How long before its end a certificate is reported.
const WARNING_TIME: Duration = Duration::from_secs(14 * 86_400);

/// The end of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// Which certificate ends, such as `the certificate in tls.crt`.
    pub what: String,
    /// When it ends.
    pub at: SystemTime,
}

impl Expiry {
    /// The first end in a chain that begins with the certificate `what`.
    pub(crate) fn first(chain: &[Certificate], what: &str) -> Option<Expiry> {
        let (index, first) = chain.iter().enumerate().min_by_key(|(_, one)| one.not_after)?;
        let what = match index {
            0 => what.to_owned(),
            _ => format!("the CA {} of {what}", first.subject.quoted()),
        };
        Some(Expiry { what, at: SystemTime::UNIX_EPOCH + first.not_after })
    }

    /// A sentence about the end, if it has passed or comes within 14 days.
    pub fn warning(&self, now: SystemTime) -> Option<String> {
        let what = &self.what;
        match self.at.duration_since(now) {
            Ok(left) => {
                (left <= WARNING_TIME).then(|| format!("{what} expires in {}", rough(left.as_secs())))
            }
            Err(passed) => Some(format!("{what} expired {} ago", rough(passed.duration().as_secs()))),
        }
    }
}

/// A time in its largest unit.
pub(crate) fn rough(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
