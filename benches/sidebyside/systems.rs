//! The compared systems and their SQL. Each has one queue, named `q`.

#[derive(Clone, Copy, PartialEq)]
pub enum System {
    Queen,
    JobTable,
    /// A lower bound: a table with only a primary key, which nobody reads.
    Insert,
    Pgmq,
    Pgq,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Push {
    One,
    /// In a transaction that also inserts a row of the application.
    OneAfterInsert,
    /// Only queen has partitions. The others push as in `One`.
    OneToPartition,
    Many,
    /// Only queen has such a call. The others push as in `Many`.
    ManyAsText,
    /// Each message has another partition. The other systems store it as a key.
    ManyToPartitions,
    /// As `ManyAsText`, but queen stores the messages during the call.
    Batch,
    /// As `ManyToPartitions`, but queen stores the messages during the call.
    BatchToPartitions,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Pop {
    One,
    Many,
    /// Only queen has such a call. The others pop as in `Many`.
    ManyAsText,
    /// queen's `next`. The others pop as in `Many`.
    Waiting,
}

pub const BATCH: usize = 100;

impl Push {
    pub fn size(self) -> usize {
        if matches!(self, Push::One | Push::OneAfterInsert | Push::OneToPartition) { 1 } else { BATCH }
    }
}

impl System {
    pub const ALL: [System; 5] = [System::Queen, System::JobTable, System::Insert, System::Pgmq, System::Pgq];

    pub fn name(self) -> &'static str {
        match self {
            System::Queen => "queen",
            System::JobTable => "job table",
            System::Insert => "bare INSERT",
            System::Pgmq => "pgmq",
            System::Pgq => "PgQ",
        }
    }

    /// What a superuser runs.
    pub fn install_sql(self) -> &'static str {
        match self {
            System::Queen => {
                "CREATE EXTENSION queen;
                 GRANT queen_producer, queen_consumer TO application;"
            }
            // By default, PgQ delivers after 3 seconds or 500 messages.
            System::Pgq => {
                "CREATE EXTENSION pgq;
                 GRANT pgq_reader, pgq_writer TO application;
                 SELECT pgq.create_queue('q');
                 SELECT pgq.set_queue_config('q', 'ticker_max_lag', '50 milliseconds');"
            }
            System::JobTable | System::Insert | System::Pgmq => "",
        }
    }

    /// What the application runs to create the queue and to subscribe.
    pub fn create_sql(self) -> &'static str {
        match self {
            System::Queen => "SELECT FROM queen.pop('q')",
            System::JobTable => {
                "CREATE TABLE q (id bigserial PRIMARY KEY, due timestamptz NOT NULL DEFAULT now(), key text, payload jsonb);
                 CREATE INDEX ON q (due, id);"
            }
            System::Insert => "CREATE TABLE q (id bigserial PRIMARY KEY, payload jsonb)",
            System::Pgmq => "SELECT pgmq.create('q')",
            System::Pgq => "SELECT pgq.register_consumer('q', 'consumer')",
        }
    }

    /// `$1` has the payloads, and `$2` their partitions. The statement returns an id for each message.
    pub fn push_sql(self, push: Push) -> &'static str {
        use Push::{Batch, BatchToPartitions, Many, ManyAsText, ManyToPartitions, OneToPartition};
        use System::{Insert, JobTable, Pgmq, Pgq, Queen};
        match (self, push) {
            (Queen, OneToPartition) => "SELECT message_id FROM queen.push('q', $1::text::jsonb, $2)",
            (Queen, Many) => "SELECT message_id FROM queen.push_many('q', $1::text[]::jsonb[])",
            (Queen, ManyAsText | ManyToPartitions) => "SELECT message_id FROM queen.push_items($1)",
            (Queen, Batch | BatchToPartitions) => "SELECT message_id FROM queen.push_batch($1::text::json)",
            (Queen, _) => "SELECT message_id FROM queen.push('q', $1::text::jsonb)",

            (JobTable | Insert, Many | ManyAsText | Batch) => {
                "INSERT INTO q (payload) SELECT unnest($1::text[]::jsonb[]) RETURNING id"
            }
            (JobTable | Insert, ManyToPartitions | BatchToPartitions) => {
                "INSERT INTO q (payload, key) SELECT unnest($1::text[]::jsonb[]), unnest($2::text[]) RETURNING id"
            }
            (JobTable | Insert, _) => "INSERT INTO q (payload) VALUES ($1::text::jsonb) RETURNING id",

            (Pgmq, Many | ManyAsText | Batch) => "SELECT pgmq.send_batch('q', $1::text[]::jsonb[])",
            (Pgmq, ManyToPartitions | BatchToPartitions) => {
                "SELECT pgmq.send_batch('q', $1::text[]::jsonb[],
                                        ARRAY(SELECT jsonb_build_object('x-pgmq-group', unnest($2::text[]))))"
            }
            (Pgmq, _) => "SELECT pgmq.send('q', $1::text::jsonb)",

            (Pgq, Many | ManyAsText | Batch) => "SELECT pgq.insert_event('q', 'e', unnest($1::text[]))",
            (Pgq, ManyToPartitions | BatchToPartitions) => {
                "SELECT pgq.insert_event('q', 'e', unnest($1::text[]), unnest($2::text[]), NULL, NULL, NULL)"
            }
            (Pgq, _) => "SELECT pgq.insert_event('q', 'e', $1)",
        }
    }

    /// The statements that a consumer runs in turn. `sessions::Consumer` knows their parameters and results.
    pub fn pop_sql(self, pop: Pop) -> Vec<String> {
        let size = if pop == Pop::One { 1 } else { BATCH };
        match (self, pop) {
            (System::Queen, Pop::Waiting) => vec![format!("CALL queen.next('q', lease_id => $1, batch => {size})")],
            (System::Queen, Pop::ManyAsText) => vec![
                format!("SELECT lease_id, payload_text FROM queen.pop('q', batch => {size}, jsonb_payload => false)"),
                "SELECT queen.ack_lease($1)".into(),
            ],
            (System::Queen, _) => vec![
                format!("SELECT lease_id, payload FROM queen.pop('q', batch => {size})"),
                "SELECT queen.ack_lease($1)".into(),
            ],
            (System::JobTable | System::Insert, _) => vec![
                format!(
                    "UPDATE q SET due = now() + '60 s'
                      WHERE id = ANY (ARRAY(SELECT id FROM q WHERE due <= now()
                                             ORDER BY due, id LIMIT {size} FOR UPDATE SKIP LOCKED))
                     RETURNING id, payload"
                ),
                "DELETE FROM q WHERE id = ANY ($1)".into(),
            ],
            (System::Pgmq, _) => vec![
                format!("SELECT msg_id, message FROM pgmq.read('q', 60, {size})"),
                format!("SELECT pgmq.delete('q', ($1::bigint[]){})", if size == 1 { "[1]" } else { "" }),
            ],
            (System::Pgq, _) => vec![
                "SELECT pgq.next_batch('q', 'consumer')".into(),
                "SELECT ev_id, ev_data FROM pgq.get_batch_events($1)".into(),
                "SELECT pgq.finish_batch($1)".into(),
            ],
        }
    }
}
