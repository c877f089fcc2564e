//! The option `start`, which subscribers and workers share.

/// Where the new consumer group of a [subscriber](crate::Subscriber::start) or a [worker](crate::Worker::start) starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StartAt {
    /// With the oldest stored event or job.
    Oldest,
    /// With the events or jobs that come after its first start.
    Now,
}

impl StartAt {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Oldest => "oldest",
            Self::Now => "now",
        }
    }
}
