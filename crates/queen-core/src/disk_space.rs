//! When the free space of a disk is low.

/// A larger disk counts as this large, because a small share of it still lasts for long.
const LARGEST_BYTES: u64 = 500_000_000_000;

/// The space of a file system.
#[derive(Clone, Copy)]
pub struct DiskSpace {
    /// What PostgreSQL can still use.
    pub free_bytes: u64,
    /// Its size.
    pub total_bytes: u64,
}

impl DiskSpace {
    /// Returns `low` if less than `low_percent` of the disk is free, `critical` below a third of that, and otherwise `ok`.
    pub fn level(self, low_percent: u32) -> &'static str {
        let low_bytes = self.total_bytes.min(LARGEST_BYTES) / 100 * u64::from(low_percent);
        match self.free_bytes {
            free if free < low_bytes / 3 => "critical",
            free if free < low_bytes => "low",
            _ => "ok",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DiskSpace;

    fn level(free_gb: u64, total_gb: u64, low_percent: u32) -> &'static str {
        DiskSpace { free_bytes: free_gb * 1_000_000_000, total_bytes: total_gb * 1_000_000_000 }.level(low_percent)
    }

    #[test]
    fn a_disk_is_low_below_the_share_and_critical_below_a_third_of_it() {
        assert_eq!([15, 14, 5, 4].map(|free| level(free, 100, 15)), ["ok", "low", "low", "critical"]);
        assert_eq!(level(0, 100, 0), "ok");
    }

    #[test]
    fn a_large_disk_with_100_gb_free_is_not_low() {
        assert_eq!([100, 74, 24].map(|free| level(free, 20_000, 15)), ["ok", "low", "critical"]);
    }
}
