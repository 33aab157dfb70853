//! Moves rows from a session of the snapshot to a session of the target.

use tokio::sync::mpsc;

use super::batch::Batch;
use crate::{
    catalog::{Column, Table},
    compare::compare_piece,
    connection::{Action, Connection, QUICK, SLOW, Written},
    error::{Error, ErrorKind, Result},
    progress::Reporter,
    ranges::{Piece, Queue},
    sql,
    text::list,
};

/// Copies pieces until none is left.
pub(super) async fn work(
    queue: &Queue<'_>,
    reporter: &Reporter<'_>,
    mut reader: Connection,
    mut writer: Connection,
) -> Result<()> {
    while let Some(piece) = queue.next(&mut reader).await? {
        let (batches, inbox) = mpsc::channel(1);
        let ((), Loaded { rows, warning, has_typed_json }) = tokio::try_join!(
            read(&mut reader, &piece, batches, Batch::default),
            write(&mut writer, piece.table, inbox, reporter)
        )?;
        // `LOAD DATA LOCAL` reports a changed value only as a warning. Some warnings are harmless, such as that for the
        // empty ENUM value.
        let has_guessed_json = reader.is_57() && piece.table.json_columns().next().is_some();
        if (warning.is_some() || has_typed_json || has_guessed_json)
            && !compare_piece(&mut reader, &mut writer, &piece, false).await?.equal
        {
            return Err(match warning {
                Some(number) => rejected(piece.table, &format!("changed values with MySQL warning {number}")),
                None => retyped(piece.table),
            });
        }
        queue.finish(&mut reader, &piece, rows).await?;
    }
    tokio::join!(reader.close(), writer.close());
    Ok(())
}

pub(super) async fn read(
    reader: &mut Connection,
    piece: &Piece<'_>,
    batches: mpsc::Sender<Batch>,
    empty: fn() -> Batch,
) -> Result<()> {
    let what = format!("read {}", piece.table.name);
    let query = sql::locks::then_release(&sql::rows::select(piece.table, &piece.range, reader.is_57()));
    let encodings = Vec::from_iter(piece.table.written_columns().map(Column::encoding));
    let mut rows = reader.stream(Action::confidential(&what, SLOW), &query).await?;
    // The channel closes only if the writer has failed, and its error is returned.
    while let Ok(slot) = batches.reserve().await {
        let mut batch = empty();
        let ended = rows.read(|record| batch.push(&encodings, &record)).await?;
        slot.send(batch);
        if ended {
            break;
        }
    }
    Ok(())
}

/// The result of [`write()`].
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) rows: u64,
    /// The number of the first warning.
    warning: Option<u64>,
    /// Whether a JSON value has a scalar that its text does not reproduce.
    pub(super) has_typed_json: bool,
}

pub(super) async fn write(
    writer: &mut Connection,
    table: &Table,
    mut batches: mpsc::Receiver<Batch>,
    reporter: &Reporter<'_>,
) -> Result<Loaded> {
    let (what, load) = (format!("load {}", table.name), sql::rows::load(table));
    let (action, mut loaded) = (Action::confidential(&what, SLOW), Loaded::default());
    while let Some(Batch { lines, line_count, tuples, pieces, bytes, has_typed_json, .. }) = batches.recv().await {
        let tuple_count = tuples.len() as u64;
        if line_count > 0 {
            let written = writer.load(action, &load, lines).await?;
            loaded.warning = loaded.warning.or(verify(writer, table, written, line_count).await?);
        }
        for piece in pieces {
            writer.execute(action, piece).await?;
        }
        if tuple_count > 0 {
            let written = writer.execute(action, sql::rows::insert(table, &tuples)).await?;
            loaded.warning = loaded.warning.or(verify(writer, table, written, tuple_count).await?);
        }
        loaded.rows += line_count + tuple_count;
        loaded.has_typed_json |= has_typed_json;
        reporter.update(|progress| {
            progress.rows += line_count + tuple_count;
            progress.bytes += bytes as u64;
        });
    }
    Ok(loaded)
}

/// Fails if the last statement skipped rows. Returns the number of its first warning.
async fn verify(writer: &mut Connection, table: &Table, written: Written, expected: u64) -> Result<Option<u64>> {
    let mut warning = None;
    if written.warned {
        warning =
            Some(writer.last(Action::new("read a warning", QUICK), &[sql::target::FIRST_WARNING]).await?.number(1));
    }
    if written.rows != expected {
        let cause =
            format!("stored {} of {expected} rows with MySQL warning {}", written.rows, warning.unwrap_or_default());
        return Err(rejected(table, &cause));
    }
    Ok(warning)
}

fn rejected(table: &Table, cause: &str) -> Error {
    let message = format!(
        "failed to load {}: the target {cause}; correct the rows that violate the table's definition on the source",
        table.name
    );
    Error::new(ErrorKind::Statement, message)
}

fn retyped(table: &Table) -> Error {
    let columns = list(table.json_columns().map(|column| &column.name));
    let message = format!(
        "failed to copy {}: the JSON column {columns} has a date, a time or a binary string that SQL cannot build again; \
         turn those into strings on the source with UPDATE ... SET column = CAST(column AS CHAR), or exclude the database",
        table.name
    );
    Error::new(ErrorKind::Obstacle, message)
}
