//! [`ConfigFile`]: the settings file in TOML, as one flat map. Flags and environment variables override it.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use thalweg_tls::{TextError, decode_text};

/// The size limit of a settings file, in bytes.
pub const MAX_CONFIG_FILE_BYTES: u64 = 1 << 20;

/// Why a settings file is refused. A retry does not help.
#[derive(Debug, thiserror::Error)]
pub enum ConfigFileError {
    /// The file cannot be read.
    #[error("cannot read the settings file {}: {source}", path.display())]
    Read {
        /// The file's path.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The file is larger than [`MAX_CONFIG_FILE_BYTES`].
    #[error("the settings file {} is over {MAX_CONFIG_FILE_BYTES} bytes", path.display())]
    TooLarge {
        /// The file's path.
        path: PathBuf,
    },
    /// The file is not UTF-8 or UTF-16 text.
    #[error("the settings file {} cannot be used: {source}; save it with the encoding UTF-8", path.display())]
    Encoding {
        /// The file's path.
        path: PathBuf,
        /// Where the text cannot be decoded.
        source: TextError,
    },
    /// The file is not valid TOML.
    #[error("{origin} is not valid TOML: {message}")]
    Syntax {
        /// The name of the file.
        origin: String,
        /// The parser's message, with the position.
        message: String,
    },
    /// A value has a type that no setting uses. Settings are strings, numbers, booleans and lists of them.
    #[error("{origin}: `{key}` holds {found}, which no setting takes")]
    Value {
        /// The name of the file.
        origin: String,
        /// The key.
        key: String,
        /// The type of the value.
        found: &'static str,
    },
    /// Two spellings of the same key are set, such as `data-dir` and `data_dir`.
    #[error("{origin}: `{key}` is set twice")]
    Twice {
        /// The name of the file.
        origin: String,
        /// The key.
        key: String,
    },
    /// The file has unknown keys.
    #[error("{origin}: {}", Unknown(keys))]
    UnknownKeys {
        /// The name of the file.
        origin: String,
        /// Each unknown key, with the most similar known key if there is one.
        keys: Vec<(String, Option<String>)>,
    },
}

struct Unknown<'a>(&'a [(String, Option<String>)]);

impl fmt::Display for Unknown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (key, near)) in self.0.iter().enumerate() {
            write!(f, "{}unknown setting `{key}`", if at == 0 { "" } else { "; " })?;
            if let Some(near) = near {
                write!(f, ", did you mean `{near}`?")?;
            }
        }
        Ok(())
    }
}

/// A settings file as a flat map from key to text, so that the flags' parsers can read its values.
///
/// - The keys of tables are joined with dots: `[log] level = "debug"` becomes `log.level`.
/// - The values of a list are joined with commas.
/// - `_` in a key becomes `-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigFile {
    origin: String,
    values: BTreeMap<String, String>,
}

impl ConfigFile {
    /// An empty map, for a process without a settings file.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Reads the file at `path`.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, ConfigFileError> {
        let path = path.as_ref();
        let unreadable = |source| ConfigFileError::Read { path: path.to_owned(), source };
        let mut bytes = Vec::new();
        // Reads one byte more than the limit, to detect a larger file.
        let file = File::open(path).map_err(unreadable)?;
        file.take(MAX_CONFIG_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)?;
        if bytes.len() as u64 > MAX_CONFIG_FILE_BYTES {
            return Err(ConfigFileError::TooLarge { path: path.to_owned() });
        }
        let text = decode_text(&bytes)
            .map_err(|source| ConfigFileError::Encoding { path: path.to_owned(), source })?;
        Self::parse(path.display().to_string(), &text)
    }

    /// Parses `text`. `origin` is the name of the file in errors.
    pub fn parse(origin: impl Into<String>, text: &str) -> Result<Self, ConfigFileError> {
        let mut file = Self { origin: origin.into(), values: BTreeMap::new() };
        let table: toml::Table = toml::from_str(text).map_err(|error| ConfigFileError::Syntax {
            origin: file.origin.clone(),
            message: error.to_string().trim_end().to_owned(),
        })?;
        file.flatten("", table)?;
        Ok(file)
    }

    fn flatten(&mut self, prefix: &str, table: toml::Table) -> Result<(), ConfigFileError> {
        for (key, value) in table {
            let key = format!("{prefix}{}", key.replace('_', "-"));
            match value {
                toml::Value::Table(inner) => self.flatten(&format!("{key}."), inner)?,
                value => {
                    let text = scalar_or_list(&value).map_err(|found| ConfigFileError::Value {
                        origin: self.origin.clone(),
                        key: key.clone(),
                        found,
                    })?;
                    if self.values.insert(key.clone(), text).is_some() {
                        return Err(ConfigFileError::Twice { origin: self.origin.clone(), key });
                    }
                }
            }
        }
        Ok(())
    }

    /// The value of `key`, written with `-` and dots.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// All keys that are set, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// The name of the file, for messages. Empty if there is no file.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// Fails if a key is not in `allowed`, so that a misspelt setting is not silently ignored.
    pub fn check_keys(&self, allowed: &[&str]) -> Result<(), ConfigFileError> {
        let keys: Vec<_> = self
            .keys()
            .filter(|key| !allowed.contains(key))
            .map(|key| (key.to_owned(), nearest(key, allowed).map(str::to_owned)))
            .collect();
        if keys.is_empty() {
            return Ok(());
        }
        Err(ConfigFileError::UnknownKeys { origin: self.origin.clone(), keys })
    }
}

fn scalar_or_list(value: &toml::Value) -> Result<String, &'static str> {
    let toml::Value::Array(items) = value else {
        return scalar(value);
    };
    let mut texts = Vec::with_capacity(items.len());
    for item in items {
        let text = scalar(item)?;
        // After joining, this entry would look like two entries.
        if text.contains(',') {
            return Err("a list entry with a comma in it");
        }
        texts.push(text);
    }
    Ok(texts.join(","))
}

fn scalar(value: &toml::Value) -> Result<String, &'static str> {
    match value {
        toml::Value::String(text) => Ok(text.clone()),
        toml::Value::Integer(number) => Ok(number.to_string()),
        toml::Value::Float(number) => Ok(number.to_string()),
        toml::Value::Boolean(truth) => Ok(truth.to_string()),
        toml::Value::Datetime(_) => Err("a date"),
        toml::Value::Array(_) => Err("a list within a list"),
        toml::Value::Table(_) => Err("a list of tables"),
    }
}

/// The allowed key that is most similar to `key`, if the difference is small compared with the key's length.
fn nearest<'a>(key: &str, allowed: &[&'a str]) -> Option<&'a str> {
    let limit = (key.chars().count() / 3).max(1);
    allowed
        .iter()
        .map(|candidate| (strsim::levenshtein(key, candidate), *candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_lists_and_spellings_become_one_flat_map() {
        let file = ConfigFile::parse(
            "x.toml",
            "data_dir = \"/data\"\nlisten = [\"a:1\", \"b:2\"]\n[log]\nlevel = \"debug\"\n[log.files]\nkeep = 3\nzip = true\n",
        )
        .unwrap();
        let all: Vec<_> = file.keys().map(|key| (key, file.get(key).unwrap())).collect();
        assert_eq!(
            all,
            [
                ("data-dir", "/data"),
                ("listen", "a:1,b:2"),
                ("log.files.keep", "3"),
                ("log.files.zip", "true"),
                ("log.level", "debug"),
            ]
        );
        assert_eq!(file.get("absent"), None);
        assert_eq!(ConfigFile::empty().keys().count(), 0);
    }

    #[test]
    fn errors_name_the_file_and_the_problem() {
        for (text, wanted) in [
            ("a = ", "not valid TOML"),
            ("a = 1\na = 2", "not valid TOML"),
            ("a_b = 1\na-b = 2", "`a-b` is set twice"),
            ("a = 1979-05-27", "`a` holds a date"),
            ("a = [[1]]", "a list within a list"),
            ("[[a]]\nb = 1", "a list of tables"),
            ("a = [\"x,y\"]", "a comma"),
        ] {
            let error = ConfigFile::parse("x.toml", text).unwrap_err().to_string();
            assert!(error.contains(wanted) && error.contains("x.toml"), "{text}: {error}");
        }
        let error = ConfigFile::load("/nonexistent/x.toml").unwrap_err().to_string();
        assert!(error.contains("/nonexistent/x.toml"), "{error}");
    }

    #[test]
    fn files_are_read_as_windows_programs_save_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x.toml");
        let text = "rack = \"gr\u{fc}n\"\r\nlisten = \"a:1\"\r\n";
        let units = |mark: &str| format!("{mark}{text}").encode_utf16().collect::<Vec<u16>>();
        let little = |mark: &str| units(mark).into_iter().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let big: Vec<u8> = units("\u{feff}").into_iter().flat_map(u16::to_be_bytes).collect();
        for bytes in [format!("\u{feff}{text}").into_bytes(), little("\u{feff}"), big] {
            std::fs::write(&path, &bytes).unwrap();
            let file = ConfigFile::load(&path).unwrap();
            assert_eq!((file.get("rack"), file.get("listen")), (Some("gr\u{fc}n"), Some("a:1")), "{bytes:?}");
        }
        std::fs::write(&path, little("")).unwrap();
        let error = ConfigFile::load(&path).unwrap_err().to_string();
        assert!(error.contains("UTF-16 with a byte-order mark"), "{error}");
        // Windows-1252: the umlaut is one byte.
        std::fs::write(&path, b"listen = \"a:1\"\nrack = \"gr\xfcn\"\n").unwrap();
        let error = ConfigFile::load(&path).unwrap_err().to_string();
        assert!(error.contains("line 2") && error.contains("UTF-8"), "{error}");
    }

    #[test]
    fn the_size_of_the_file_is_limited() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x.toml");
        std::fs::write(&path, "a = 1\n").unwrap();
        assert_eq!(ConfigFile::load(&path).unwrap().get("a"), Some("1"));
        std::fs::write(&path, "#".repeat(MAX_CONFIG_FILE_BYTES as usize + 1)).unwrap();
        assert!(matches!(ConfigFile::load(&path), Err(ConfigFileError::TooLarge { .. })));
    }

    #[test]
    fn a_misspelt_key_gets_a_suggestion() {
        let file = ConfigFile::parse("x.toml", "data-dri = 1\nzzz = 2\nlog.level = 3").unwrap();
        let error = file.check_keys(&["data-dir", "log.level", "listen"]).unwrap_err().to_string();
        assert_eq!(
            error,
            "x.toml: unknown setting `data-dri`, did you mean `data-dir`?; unknown setting `zzz`"
        );
        assert!(file.check_keys(&["data-dri", "zzz", "log.level"]).is_ok());
    }
}
