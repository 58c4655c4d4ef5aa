//! Finds syntax that ECMA-262 refuses with the flag `u`, and that our parser and the crate `regex` read differently.

use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Span, Visitor};

/// Word boundaries, and classes that have only ASCII in Java.
const ESCAPES: [&str; 7] = [r"\<", r"\>", r"\b{", "{Cntrl}", "{Digit}", "{Punct}", "{Space}"];

/// Whether a pattern has such syntax.
pub(super) fn is_in(pattern: &str) -> bool {
    Parser::new().parse(pattern).is_ok_and(|tree| ast::visit(&tree, Search(pattern)).is_err())
}

/// Visits the parts of this pattern.
struct Search<'a>(&'a str);

/// Ends the search.
struct Found;

impl Search<'_> {
    /// Ends the search if a part of the pattern contains one of these texts.
    fn look_for(&self, texts: &[&str], span: &Span) -> Result<(), Found> {
        let part = &self.0[span.start.offset..span.end.offset];
        if texts.iter().any(|text| part.contains(text)) { Err(Found) } else { Ok(()) }
    }
}

impl Visitor for Search<'_> {
    type Output = ();
    type Err = Found;

    fn finish(self) -> Result<(), Found> {
        Ok(())
    }

    fn visit_pre(&mut self, part: &Ast) -> Result<(), Found> {
        match part {
            Ast::Assertion(_) | Ast::ClassUnicode(_) => self.look_for(&ESCAPES, part.span()),
            // `a++` is not possessive in Rust.
            Ast::Repetition(outer) if matches!(*outer.ast, Ast::Repetition(_)) => Err(Found),
            // `a{ 1,3 }`
            Ast::Repetition(repetition) => self.look_for(&[" "], &repetition.op.span),
            _ => Ok(()),
        }
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Found> {
        match item {
            // `[[:^alpha:]]`
            ClassSetItem::Ascii(class) if class.negated => Err(Found),
            ClassSetItem::Unicode(class) => self.look_for(&ESCAPES, &class.span),
            _ => Ok(()),
        }
    }

    fn visit_class_set_binary_op_pre(&mut self, operation: &ClassSetBinaryOp) -> Result<(), Found> {
        // `[a-z--[aeiou]]`
        self.look_for(&["--[", "]--", r"--\d", r"\w--", "~~[", "]~~"], &operation.span)
    }
}
