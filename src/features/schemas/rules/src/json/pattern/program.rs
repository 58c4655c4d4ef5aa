//! [`Program`]: a pattern as a list of instructions. Its size does not depend on the numbers in `{}`.

use super::expression::{Count, Expression, Look, Place};
use regex_syntax::hir::ClassUnicode;
use std::ops::Range;

/// The index of an instruction.
pub(super) type Label = usize;
/// The index of a number that backtracking restores. Group `n` has its two ends in `2n` and `2n + 1`. A loop has its
/// rounds in one register, and the start of the present round in the next.
pub(super) type Register = usize;

#[derive(Debug)]
pub(super) enum Instruction {
    /// Consumes as many of these characters as it may.
    Run {
        class: ClassUnicode,
        least: usize,
        most: usize,
    },
    Place(Place),
    /// Goes on, and to the label if that fails.
    Fork(Label),
    Jump(Label),
    /// Stores the position in the text.
    Save(Register),
    Clear(Range<Register>),
    Reference {
        group: usize,
        ignores_case: bool,
    },
    /// Begins a round of a loop, or leaves it.
    Loop {
        rounds: Register,
        count: Count,
        exit: Label,
    },
    /// Ends a round of a loop.
    Again {
        rounds: Register,
        least: usize,
        head: Label,
    },
    /// Matches the next instructions, up to their [`Done`](Self::Done).
    Look {
        look: Look,
        exit: Label,
    },
    Done,
}

#[derive(Debug)]
pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    pub(super) registers: usize,
}

impl Program {
    pub(super) fn of(expression: Expression, groups: usize) -> Program {
        let mut program = Program { instructions: Vec::new(), registers: 2 * groups };
        program.add(expression, false);
        program.push(Instruction::Done);
        program
    }

    fn push(&mut self, instruction: Instruction) {
        self.instructions.push(instruction);
    }

    fn next_label(&self) -> Label {
        self.instructions.len()
    }

    /// Keeps a place for an instruction whose label is not known yet.
    fn reserve(&mut self) -> Label {
        self.push(Instruction::Done);
        self.next_label() - 1
    }

    fn add(&mut self, expression: Expression, is_backward: bool) {
        match expression {
            Expression::Class(class) => self.push(Instruction::Run { class, least: 1, most: 1 }),
            Expression::Place(place) => self.push(Instruction::Place(place)),
            Expression::Reference { group, ignores_case } => {
                self.push(Instruction::Reference { group, ignores_case })
            }
            Expression::Sequence(mut parts) => {
                if is_backward {
                    parts.reverse();
                }
                parts.into_iter().for_each(|part| self.add(part, is_backward));
            }
            Expression::Either(branches) => self.add_branches(branches, is_backward),
            Expression::Repeat(inner, count, groups) => match *inner {
                Expression::Class(class) if count.is_greedy => {
                    self.push(Instruction::Run { class, least: count.least, most: count.most });
                }
                inner => self.add_loop(inner, count, groups, is_backward),
            },
            Expression::Group(inner, index) => {
                self.push(Instruction::Save(2 * index));
                self.add(*inner, is_backward);
                self.push(Instruction::Save(2 * index + 1));
            }
            Expression::Look(inner, look) => {
                let head = self.reserve();
                self.add(*inner, look.is_backward(is_backward));
                self.push(Instruction::Done);
                self.instructions[head] = Instruction::Look { look, exit: self.next_label() };
            }
        }
    }

    fn add_branches(&mut self, mut branches: Vec<Expression>, is_backward: bool) {
        let Some(last) = branches.pop() else { return };
        let mut ends = Vec::new();
        for branch in branches {
            let fork = self.reserve();
            self.add(branch, is_backward);
            ends.push(self.reserve());
            self.instructions[fork] = Instruction::Fork(self.next_label());
        }
        self.add(last, is_backward);
        for end in ends {
            self.instructions[end] = Instruction::Jump(self.next_label());
        }
    }

    fn add_loop(&mut self, inner: Expression, count: Count, groups: Range<usize>, is_backward: bool) {
        let rounds = self.registers;
        self.registers += 2;
        self.push(Instruction::Clear(rounds..rounds + 1));
        let head = self.reserve();
        self.push(Instruction::Save(rounds + 1));
        if !groups.is_empty() {
            self.push(Instruction::Clear(2 * groups.start..2 * groups.end));
        }
        self.add(inner, is_backward);
        self.push(Instruction::Again { rounds, least: count.least, head });
        self.instructions[head] = Instruction::Loop { rounds, count, exit: self.next_label() };
    }
}
