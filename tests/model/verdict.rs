//! The ways in which a history ends early. They unwind to the runner without the output of a panic.

pub enum Stop {
    /// A result contradicts the documents.
    Violation(String),
    /// A lease ended during a call, and the result does not tell for which of its messages.
    Undecided,
}

pub fn stop(reason: Stop) -> ! {
    std::panic::resume_unwind(Box::new(reason))
}

pub fn catch(steps: impl FnOnce()) -> Result<(), Stop> {
    let reason = |payload: Box<dyn std::any::Any + Send>| {
        payload.downcast().map_or(Stop::Violation("a panic, see above".to_owned()), |stop| *stop)
    };
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(steps)).map_err(reason)
}

macro_rules! violation {
    ($($text:tt)+) => {
        $crate::verdict::stop($crate::verdict::Stop::Violation(
            format!("{} ({}:{})", format_args!($($text)+), file!(), line!()),
        ))
    };
}

macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            violation!($($text)+);
        }
    }};
}

macro_rules! ensure_same {
    ($actual:expr, $expected:expr, $($text:tt)+) => {
        match (&$actual, &$expected) {
            (actual, expected) => {
                ensure!(actual == expected, "{}: {actual:?}, but the model has {expected:?}", format_args!($($text)+))
            }
        }
    };
}
