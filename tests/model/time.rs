//! Times that the model knows only as intervals of the database's clock, and answers that may therefore be open.
//!
//! A call happens between the clock readings before and after it. If a lease or a pause ends in between, the answer
//! is [`Answer::Maybe`], which allows either result.

pub const MILLISECOND: i64 = 1000;
pub const SECOND: i64 = 1000 * MILLISECOND;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Answer {
    No,
    Maybe,
    Yes,
}

impl Answer {
    pub fn of(fact: bool) -> Self {
        if fact { Self::Yes } else { Self::No }
    }

    pub fn and(self, other: Self) -> Self {
        self.min(other)
    }

    pub fn or(self, other: Self) -> Self {
        self.max(other)
    }

    pub fn negated(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Maybe => Self::Maybe,
            Self::Yes => Self::No,
        }
    }

    pub fn is_sure(self) -> bool {
        self == Self::Yes
    }

    pub fn is_possible(self) -> bool {
        self != Self::No
    }

    pub fn allows(self, fact: bool) -> bool {
        self == Self::Maybe || self == Self::of(fact)
    }

    pub fn possibilities(self) -> impl Iterator<Item = bool> + Clone {
        [true, false].into_iter().filter(move |&fact| self.allows(fact))
    }
}

/// A time between two bounds, in microseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Moment {
    pub earliest: i64,
    pub latest: i64,
}

impl Moment {
    pub fn exactly(time: i64) -> Self {
        Self { earliest: time, latest: time }
    }

    pub fn plus(self, duration: i64) -> Self {
        self.plus_between(duration, duration)
    }

    pub fn plus_between(self, shortest: i64, longest: i64) -> Self {
        Self { earliest: self.earliest + shortest, latest: self.latest + longest }
    }

    pub fn is_before(self, other: Self) -> Answer {
        if self.latest < other.earliest {
            Answer::Yes
        } else if self.earliest > other.latest {
            Answer::No
        } else {
            Answer::Maybe
        }
    }
}
