//! Splits a stream of chunks into lines, without waiting for the end of the input.

/// Buffers an incomplete line until its end arrives.
#[derive(Debug, Default)]
pub struct LineSplitter {
    partial: Vec<u8>,
}

impl LineSplitter {
    /// Calls `each` for every line that `chunk` completes. Only the final `\n` is removed; `\r` and all other
    /// bytes stay. If `each` returns an error, the rest of the chunk is dropped.
    pub fn push<E>(&mut self, chunk: &[u8], mut each: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let mut rest = chunk;
        while let Some(end) = memchr(rest) {
            let (line, behind) = (&rest[..end], &rest[end + 1..]);
            if self.partial.is_empty() {
                each(line)?;
            } else {
                self.partial.extend_from_slice(line);
                let result = each(&self.partial);
                self.partial.clear();
                result?;
            }
            rest = behind;
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    /// Number of buffered bytes of the incomplete line.
    pub fn pending(&self) -> usize {
        self.partial.len()
    }

    /// Returns the last line, if the input did not end with `\n`.
    pub fn finish(self) -> Option<Vec<u8>> {
        (!self.partial.is_empty()).then_some(self.partial)
    }
}

fn memchr(bytes: &[u8]) -> Option<usize> {
    bytes.iter().position(|b| *b == b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    fn cut(chunks: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut splitter = LineSplitter::default();
        let mut lines = Vec::new();
        for chunk in chunks {
            let Ok(()) = splitter.push::<Infallible>(chunk, |line| {
                lines.push(line.to_vec());
                Ok(())
            });
        }
        lines.extend(splitter.finish());
        lines
    }

    #[test]
    fn only_the_final_newline_is_removed() {
        assert_eq!(cut(&[b"a\r\n\n\xff\0b\nlast"]), [&b"a\r"[..], b"", b"\xff\0b", b"last"]);
        assert_eq!(cut(&[b"a\n"]), [b"a"]);
        assert!(cut(&[]).is_empty());
    }

    #[test]
    fn chunk_boundaries_do_not_matter() {
        let input: &[u8] = b"one\ntwo\r\n\nthree";
        let whole = cut(&[input]);
        for at in 0..=input.len() {
            assert_eq!(cut(&[&input[..at], &input[at..]]), whole, "cut at {at}");
        }
    }
}
