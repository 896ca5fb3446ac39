//! Patterns for keys, with the syntax of Redis.

use std::fmt;

use crate::error::{Error, Invalid, Limit};

/// The longest pattern, in bytes. With longer ones, checking each key of a scan would take too long.
pub(crate) const MAX_PATTERN: usize = 1024;

/// A parsed pattern. `*` matches any number of characters, `?` any single one, `[abc]`, `[a-z]` and `[^a]` one of a set, and `\` makes the
/// next character literal.
///
/// Characters are those of Unicode. The time of a match is at most proportional to the length of the text times that of the pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob {
    tokens: Vec<Token>,
}

impl Glob {
    /// Parses a pattern.
    ///
    /// # Errors
    /// [`Invalid::Empty`], [`Invalid::Pattern`] for an unfinished set or escape, [`Limit::Size`] over 1,024 bytes.
    pub fn new(pattern: &str) -> Result<Self, Error> {
        if pattern.is_empty() {
            return Err(Invalid::Empty { what: "pattern" }.into());
        }
        if pattern.len() > MAX_PATTERN {
            return Err(Limit::Size { what: "pattern", size: pattern.len() as u64, max: MAX_PATTERN as u64 }.into());
        }
        let unfinished = |part| Invalid::Pattern { pattern: pattern.to_owned(), part };
        let mut tokens = Vec::new();
        let mut rest = pattern.chars();
        while let Some(c) = rest.next() {
            match c {
                '*' if tokens.last() == Some(&Token::Run) => {}
                '*' => tokens.push(Token::Run),
                '?' => tokens.push(Token::One),
                '[' => tokens.push(set(&mut rest).map_err(unfinished)?),
                '\\' => tokens.push(Token::Char(rest.next().ok_or_else(|| unfinished(ESCAPE))?)),
                c => tokens.push(Token::Char(c)),
            }
        }
        Ok(Self { tokens })
    }

    /// The pattern that matches every text.
    #[must_use]
    pub fn any() -> Self {
        Self { tokens: vec![Token::Run] }
    }

    /// Whether the pattern matches the whole text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let mut rest = text.chars();
        let mut at = 0;
        // The state after the last `*`: the next token, and the text that the `*` has not matched yet.
        let mut retry: Option<(usize, std::str::Chars<'_>)> = None;
        loop {
            let matched = match self.tokens.get(at) {
                Some(Token::Run) => {
                    at += 1;
                    retry = Some((at, rest.clone()));
                    continue;
                }
                Some(token) => match rest.next() {
                    Some(c) => token.takes(c),
                    // A longer match of the last `*` would leave even less text.
                    None => return false,
                },
                None if rest.as_str().is_empty() => return true,
                None => false,
            };
            if matched {
                at += 1;
                continue;
            }
            let Some((behind, unswallowed)) = &mut retry else { return false };
            if unswallowed.next().is_none() {
                return false;
            }
            at = *behind;
            rest = unswallowed.clone();
        }
    }

    /// Whether this pattern matches every text that the other one matches. It can miss that, as for `*?` and `a*`, but never claims it
    /// wrongly.
    #[cfg(feature = "component")]
    pub(crate) fn covers(&self, other: &Self) -> bool {
        // For each number of the other's first tokens: whether the tokens so far cover exactly those.
        let mut covered: Vec<_> = (0..=other.tokens.len()).map(|count| count == 0).collect();
        for token in &self.tokens {
            covered = if *token == Token::Run {
                let first = covered.iter().position(|covered| *covered);
                (0..covered.len()).map(|count| first.is_some_and(|first| count >= first)).collect()
            } else {
                let covers = |next: &Token| match next {
                    Token::Run => false,
                    Token::Char(c) => token.takes(*c),
                    Token::One | Token::Set { .. } => *token == Token::One || token == next,
                };
                std::iter::once(false)
                    .chain(covered.iter().zip(&other.tokens).map(|(before, next)| *before && covers(next)))
                    .collect()
            };
        }
        covered.last() == Some(&true)
    }

    /// The pattern for all texts that contain this one.
    pub(crate) fn containing(part: &str) -> Self {
        Self { tokens: [Token::Run].into_iter().chain(part.chars().map(Token::Char)).chain([Token::Run]).collect() }
    }

    /// Converts the pattern for texts into one for their stored form. `stored` gives the stored form of a character; stored texts can have
    /// any suffix. The result may match more than necessary. It has only a few `*`, because some servers need exponential time for many.
    #[must_use]
    pub fn hint(&self, stored: impl Fn(char, &mut String)) -> Self {
        let mut tokens: Vec<Token> = Vec::with_capacity(self.tokens.len() + 1);
        let mut text = String::new();
        let mut runs = 0;
        for token in &self.tokens {
            if let Token::Char(c) = token {
                text.clear();
                stored(*c, &mut text);
                tokens.extend(text.chars().map(Token::Char));
            } else if tokens.last() != Some(&Token::Run) {
                runs += 1;
                if runs == MAX_HINT_RUNS {
                    break;
                }
                tokens.push(Token::Run);
            }
        }
        if tokens.last() != Some(&Token::Run) {
            tokens.push(Token::Run);
        }
        Self { tokens }
    }

    /// A pattern for Redis, which matches bytes. It matches every text that this pattern matches, and possibly more.
    #[must_use]
    pub fn as_redis_pattern(&self) -> String {
        let mut pattern = String::new();
        let mut run = false;
        for token in &self.tokens {
            match token {
                Token::Char(c) => {
                    run = false;
                    if matches!(c, '*' | '?' | '[' | ']' | '^' | '-' | '\\') {
                        pattern.push('\\');
                    }
                    pattern.push(*c);
                }
                // One character can have up to four bytes.
                _ if !run => {
                    run = true;
                    pattern.push('*');
                }
                _ => {}
            }
        }
        pattern
    }
}

impl std::str::FromStr for Glob {
    type Err = Error;

    fn from_str(pattern: &str) -> Result<Self, Error> {
        Self::new(pattern)
    }
}

impl fmt::Display for Glob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tokens.iter().try_for_each(|token| token.fmt(f))
    }
}

/// The most `*` in a hint.
const MAX_HINT_RUNS: usize = 4;

const SET: &str = "set";
const ESCAPE: &str = "escape";

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    /// Any characters, or none.
    Run,
    /// Any single character.
    One,
    /// This character.
    Char(char),
    /// A character inside one of the ranges, or outside all of them.
    Set { outside: bool, ranges: Vec<(char, char)> },
}

impl Token {
    fn takes(&self, c: char) -> bool {
        match self {
            Self::Run | Self::One => true,
            Self::Char(this) => *this == c,
            Self::Set { outside, ranges } => ranges.iter().any(|(from, to)| (*from..=*to).contains(&c)) != *outside,
        }
    }
}

/// Parses the rest of a set, after its `[`.
fn set(rest: &mut std::str::Chars<'_>) -> Result<Token, &'static str> {
    let outside = rest.as_str().starts_with('^');
    if outside {
        rest.next();
    }
    let mut ranges = Vec::new();
    loop {
        let from = match rest.next().ok_or(SET)? {
            ']' => return Ok(Token::Set { outside, ranges }),
            '\\' => rest.next().ok_or(ESCAPE)?,
            c => c,
        };
        let mut ahead = rest.clone();
        // A `-` at the end of a set is literal.
        let (Some('-'), Some(to)) = (ahead.next(), ahead.next().filter(|to| *to != ']')) else {
            ranges.push((from, from));
            continue;
        };
        let to = if to == '\\' { ahead.next().ok_or(ESCAPE)? } else { to };
        *rest = ahead;
        ranges.push((from.min(to), from.max(to)));
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Run => f.write_str("*"),
            Self::One => f.write_str("?"),
            Self::Char(c @ ('*' | '?' | '[' | '\\')) => write!(f, "\\{c}"),
            Self::Char(c) => write!(f, "{c}"),
            Self::Set { outside, ranges } => {
                f.write_str(if *outside { "[^" } else { "[" })?;
                for (from, to) in ranges {
                    write!(f, "\\{from}")?;
                    if from != to {
                        write!(f, "-\\{to}")?;
                    }
                }
                f.write_str("]")
            }
        }
    }
}

#[cfg(test)]
mod tests;
