//! Reads one row of the view `flows`.

use crate::pg::calls::spi::{self, read_id, read_time, uuid};
use queen_core::types::{FlowId, Timestamp};

pub struct FlowState {
    pub name: Option<String>,
    pub queue: String,
    pub parent_id: Option<FlowId>,
    pub state: Option<String>,
    /// The columns from `total` to `settled`.
    pub counts: Vec<Option<i64>>,
    /// When the flow was created, sealed and ended.
    pub times: [Option<Timestamp>; 3],
}

/// Finds a flow of the session's tenant.
pub fn find(flow_id: FlowId) -> Option<FlowState> {
    spi::select("reading a flow", "SELECT * FROM queen.flow_row($1)", &[uuid(flow_id).into()], |row| {
        Ok(FlowState {
            name: row[2].value()?,
            queue: row[3].value()?.unwrap_or_default(),
            parent_id: read_id(&row[4])?,
            state: row[5].value()?,
            counts: (6..=13_usize).map(|column| row[column].value()).collect::<spi::Result<_>>()?,
            times: [read_time(&row[14])?, read_time(&row[15])?, read_time(&row[16])?],
        })
    })
    .pop()
}
