//! Runs a [`Program`], with limits on its time and memory.

use super::classes::{self, LINE_ENDS};
use super::expression::{Count, Look, Place};
use super::program::{Instruction, Label, Program, Register};
use regex_syntax::hir::ClassUnicode;

/// The most entries of the trail.
const MAX_TRAIL: usize = 1 << 20;

/// Whether a part of the text matches. `None` if the moves or the memory are used up. A move is an instruction, or a
/// character that it reads.
pub(super) fn is_match(program: &Program, text: &str, moves: &mut usize) -> Option<bool> {
    let registers = vec![None; program.registers];
    let mut machine = Machine { program, text, moves, registers, trail: Vec::new(), is_backward: false };
    machine.spend(program.registers).ok()?;
    let is_anchored = matches!(program.instructions[0], Instruction::Place(Place::Start));
    let last = if is_anchored { 0 } else { text.len() };
    for at in (0..=last).filter(|at| text.is_char_boundary(*at)) {
        if machine.run(State { label: 0, at }).ok()?.is_some() {
            return Some(true);
        }
    }
    Some(false)
}

struct Exhausted;

/// `None` if the text does not match on this way.
type Matched<T> = Result<Option<T>, Exhausted>;

/// An instruction, and a position in the text.
#[derive(Clone, Copy)]
struct State {
    label: Label,
    at: usize,
}

/// What to do when a way has failed.
#[derive(Clone, Copy)]
enum Undo {
    Retry(State),
    /// Retries with one character less of a run, until that ends at `shortest`.
    Shorten {
        state: State,
        shortest: usize,
    },
    Restore(Register, Option<usize>),
}

struct Machine<'a> {
    program: &'a Program,
    text: &'a str,
    moves: &'a mut usize,
    registers: Vec<Option<usize>>,
    trail: Vec<Undo>,
    is_backward: bool,
}

impl Machine<'_> {
    fn spend(&mut self, moves: usize) -> Result<(), Exhausted> {
        *self.moves = self.moves.saturating_sub(moves);
        if *self.moves == 0 || self.trail.len() > MAX_TRAIL { Err(Exhausted) } else { Ok(()) }
    }

    fn set(&mut self, register: Register, value: Option<usize>) {
        let before = std::mem::replace(&mut self.registers[register], value);
        if before != value {
            self.trail.push(Undo::Restore(register, before));
        }
    }

    /// The character beside a position, and the position on its other side.
    fn read(&self, at: usize, is_backward: bool) -> Option<(char, usize)> {
        if is_backward {
            self.text[..at].chars().next_back().map(|one| (one, at - one.len_utf8()))
        } else {
            self.text[at..].chars().next().map(|one| (one, at + one.len_utf8()))
        }
    }

    /// Runs up to [`Instruction::Done`], and returns the position there.
    fn run(&mut self, mut state: State) -> Matched<usize> {
        let floor = self.trail.len();
        while !matches!(self.program.instructions[state.label], Instruction::Done) {
            self.spend(1)?;
            match self.execute(state)?.or_else(|| self.go_back(floor)) {
                Some(next) => state = next,
                None => return Ok(None),
            }
        }
        Ok(Some(state.at))
    }

    /// Returns to the last choice that is above `floor` in the trail.
    fn go_back(&mut self, floor: usize) -> Option<State> {
        while self.trail.len() > floor {
            match self.trail.pop()? {
                Undo::Restore(register, value) => self.registers[register] = value,
                Undo::Retry(state) => return Some(state),
                Undo::Shorten { state, shortest } => {
                    let (_, at) = self.read(state.at, !self.is_backward)?;
                    return Some(self.end_run(State { at, ..state }, shortest));
                }
            }
        }
        None
    }

    fn execute(&mut self, State { label, at }: State) -> Matched<State> {
        let program = self.program;
        let next = State { label: label + 1, at };
        match program.instructions[label] {
            Instruction::Run { ref class, least, most } => return self.consume(class, least, most, next),
            Instruction::Place(place) => return Ok(self.is_at(place, at).then_some(next)),
            Instruction::Reference { group, ignores_case } => {
                return self.repeat_group(group, ignores_case, next);
            }
            Instruction::Look { look, exit } => {
                return Ok(self.look(look, next)?.map(|at| State { label: exit, at }));
            }
            Instruction::Jump(label) => return Ok(Some(State { label, at })),
            Instruction::Loop { rounds, count, exit } => {
                return Ok(Some(self.begin_round(rounds, count, next, exit)));
            }
            Instruction::Again { rounds, least, head } => {
                return Ok(self.end_round(rounds, least, State { label: head, at }));
            }
            Instruction::Fork(label) => self.trail.push(Undo::Retry(State { label, at })),
            Instruction::Save(register) => self.set(register, Some(at)),
            Instruction::Clear(ref registers) => {
                self.spend(registers.len())?;
                registers.clone().for_each(|register| self.set(register, None));
            }
            Instruction::Done => {}
        }
        Ok(Some(next))
    }

    fn consume(
        &mut self,
        class: &ClassUnicode,
        least: usize,
        most: usize,
        mut next: State,
    ) -> Matched<State> {
        let mut count = 0;
        let mut shortest = next.at;
        while count < most
            && let Some((character, after)) = self.read(next.at, self.is_backward)
            && classes::contains(class, character)
        {
            count += 1;
            next.at = after;
            if count == least {
                shortest = after;
            }
        }
        self.spend(count)?;
        Ok((count >= least).then(|| self.end_run(next, shortest)))
    }

    fn end_run(&mut self, state: State, shortest: usize) -> State {
        if state.at != shortest {
            self.trail.push(Undo::Shorten { state, shortest });
        }
        state
    }

    fn begin_round(&mut self, rounds: Register, count: Count, round: State, exit: Label) -> State {
        let done = self.registers[rounds].unwrap_or(0);
        let exit = State { label: exit, ..round };
        if done < count.least {
            return round;
        } else if done >= count.most {
            return exit;
        }
        let (first, second) = if count.is_greedy { (round, exit) } else { (exit, round) };
        self.trail.push(Undo::Retry(second));
        first
    }

    /// A round that is not needed must consume something.
    fn end_round(&mut self, rounds: Register, least: usize, head: State) -> Option<State> {
        let done = self.registers[rounds].unwrap_or(0);
        self.set(rounds, Some(done + 1));
        (done < least || self.registers[rounds + 1] != Some(head.at)).then_some(head)
    }

    fn is_at(&self, place: Place, at: usize) -> bool {
        let (before, after) = self.text.split_at(at);
        let is_word = |one: char| one.is_ascii_alphanumeric() || one == '_';
        match place {
            Place::Start => before.is_empty(),
            Place::End => after.is_empty(),
            Place::LastLineEnd => after.is_empty() || after == "\n",
            Place::LineStart => before.is_empty() || before.ends_with(LINE_ENDS),
            Place::LineEnd => after.is_empty() || after.starts_with(LINE_ENDS),
            Place::WordEdge => before.ends_with(is_word) != after.starts_with(is_word),
            Place::NoWordEdge => before.ends_with(is_word) == after.starts_with(is_word),
        }
    }

    fn repeat_group(&mut self, group: usize, ignores_case: bool, mut next: State) -> Matched<State> {
        let Some((one, other)) = self.registers[2 * group].zip(self.registers[2 * group + 1]) else {
            return Ok(Some(next));
        };
        let mut captured = self.text[one.min(other)..one.max(other)].chars();
        while let Some(expected) = if self.is_backward { captured.next_back() } else { captured.next() } {
            self.spend(1)?;
            let is_same = |found: char| {
                found == expected || (ignores_case && found.to_lowercase().eq(expected.to_lowercase()))
            };
            match self.read(next.at, self.is_backward) {
                Some((found, after)) if is_same(found) => next.at = after,
                _ => return Ok(None),
            }
        }
        Ok(Some(next))
    }

    /// Returns the position at which the pattern goes on.
    fn look(&mut self, look: Look, start: State) -> Matched<usize> {
        let floor = self.trail.len();
        let was_backward = self.is_backward;
        self.is_backward = look.is_backward(was_backward);
        let end = self.run(start)?;
        self.is_backward = was_backward;
        // Its choices are final. Its groups count until an earlier choice is taken back.
        let own = self.trail.split_off(floor);
        self.spend(own.len())?;
        self.trail.extend(own.into_iter().filter(|undo| matches!(undo, Undo::Restore(..))));
        Ok(match look {
            Look::Ahead | Look::Behind => end.and(Some(start.at)),
            Look::NotAhead | Look::NotBehind => end.is_none().then_some(start.at),
            Look::Atomic => end,
        })
    }
}
