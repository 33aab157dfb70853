//! Runs the event reader on a binary log in memory, for property tests and fuzzing.

use std::io;

use mysql_async::binlog::{
    BinlogVersion,
    events::{BinlogEventHeader, Event, FormatDescriptionEvent},
};

use super::{MAGIC, TransactionFilter, kind};
use baton_core::model::gtid::GtidSet;

/// Offset of the event's length in its header.
const LENGTH_AT: usize = 9;
const CHECKSUM_LEN: usize = 4;

/// Selects the transactions `wanted` from the binary log `file`. Returns a binary log that has them, and their GTIDs.
///
/// # Errors
/// `file` is malformed.
pub fn select(file: &[u8], wanted: &GtidSet) -> io::Result<(Vec<u8>, GtidSet)> {
    let mut rest = file.strip_prefix(MAGIC).ok_or_else(|| io::Error::other("not a binary log"))?;
    let mut format = FormatDescriptionEvent::new(BinlogVersion::Version4);
    let (mut filter, mut selected) = (TransactionFilter::new(wanted), Vec::new());
    while !rest.is_empty() {
        let (bytes, after) = split_event(rest, &format)
            .ok_or_else(|| io::Error::other("invalid length in a binary log event header"))?;
        let event = Event::read(&format, bytes)?;
        if event.header().event_type_raw() == kind::FORMAT {
            format = event.read_event::<FormatDescriptionEvent<'_>>()?.into_owned().with_footer(event.footer());
        }
        selected.extend(filter.process(&event)?.concat());
        rest = after;
    }
    Ok((selected, filter.found()))
}

/// Splits off the first event. The driver trusts the length in the header, so it is checked here.
fn split_event<'a>(bytes: &'a [u8], format: &FormatDescriptionEvent<'_>) -> Option<(&'a [u8], &'a [u8])> {
    let length = usize::try_from(u32::from_le_bytes(*bytes.get(LENGTH_AT..)?.first_chunk()?)).ok()?;
    let checksum_off = matches!(format.footer().get_checksum_alg().map(|alg| alg.map_or(0, |alg| alg as u8)), Ok(0));
    let shortest = BinlogEventHeader::LEN + if checksum_off { 0 } else { CHECKSUM_LEN };
    bytes.split_at_checked(length).filter(|_| length >= shortest)
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index, test_runner::RngSeed};

    use super::*;

    const UUID: &str = "07070707-0707-0707-0707-070707070707";
    const ROWS: u8 = 30;

    /// The kind of GTID event, whether the transaction is wanted, and the body of its row event.
    type Transaction = (u8, bool, Vec<u8>);

    /// An event of server 1, followed by its CRC-32 if `checksum` is set.
    fn event(kind: u8, body: &[u8], checksum: bool) -> Vec<u8> {
        let length = u32::try_from(BinlogEventHeader::LEN + body.len() + usize::from(checksum) * CHECKSUM_LEN).unwrap();
        let mut bytes = [&[0, 0, 0, 0, kind, 1, 0, 0, 0][..], &length.to_le_bytes(), &[0; 6], body].concat();
        if checksum {
            let step = |sum: u32, _| (sum >> 1) ^ if sum & 1 == 1 { 0xedb8_8320 } else { 0 };
            let sum = bytes.iter().fold(u32::MAX, |sum, byte| (0..8).fold(sum ^ u32::from(*byte), step));
            bytes.extend((!sum).to_le_bytes());
        }
        bytes
    }

    fn head(checksum: bool) -> Vec<u8> {
        let mut body = [&[4, 0][..], b"8.4.0"].concat();
        body.resize(56, 0);
        body.extend([19, 0, 0, u8::from(checksum)]);
        [&MAGIC[..], &event(kind::FORMAT, &body, true)].concat()
    }

    /// The body of the GTID event of transaction `number`, and the GTID as text.
    fn gtid(kind: u8, number: u8) -> (Vec<u8>, String) {
        let long = u64::from(number).to_le_bytes();
        match kind {
            kind::GTID => ([&[0][..], &[7; 16], &long].concat(), format!("{UUID}:{number}")),
            kind::MARIADB_GTID => ([&long[..], &[5, 0, 0, 0, 0]].concat(), format!("5-1:{number}")),
            _ => {
                // Small integers are shifted left by one bit, signed ones by two. The fields are UUID, number and tag.
                let fields = [&[2][..], &[14; 16], &[4, number << 2, 6, 2, b't']].concat();
                let size = u8::try_from(fields.len() + 3).unwrap();
                ([&[2, size << 1, 0][..], &fields].concat(), format!("{UUID}:t:{number}"))
            }
        }
    }

    /// A binary log, the wanted GTIDs, and the log that has only those.
    fn log(transactions: &[Transaction], checksum: bool) -> (Vec<u8>, GtidSet, Vec<u8>) {
        let (mut file, mut wanted, mut expected) = (head(checksum), Vec::new(), head(checksum));
        for (number, (kind, is_wanted, rows)) in (1..).zip(transactions) {
            let (body, text) = gtid(*kind, number);
            let events = [event(*kind, &body, checksum), event(ROWS, rows, checksum)].concat();
            file.extend([&events[..], &event(kind::HEARTBEATS[0], b"bin.000001", checksum)].concat());
            if *is_wanted {
                wanted.push(text);
                expected.extend(events);
            }
        }
        (file, wanted.join(",").parse().unwrap(), expected)
    }

    fn transactions() -> impl Strategy<Value = Vec<Transaction>> {
        let kind = prop::sample::select(vec![kind::GTID, kind::GTID_TAGGED, kind::MARIADB_GTID]);
        prop::collection::vec((kind, any::<bool>(), prop::collection::vec(any::<u8>(), 0..40)), 0..12)
    }

    /// Asserts that the output is no larger than the input and contains only wanted transactions, for any input.
    fn assert_bounded(file: &[u8], wanted: &GtidSet) {
        if let Ok((selected, found)) = select(file, wanted) {
            assert!(selected.len() <= file.len() && wanted.contains(&found), "{found}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(28), failure_persistence: None, ..ProptestConfig::with_cases(1000) })]

        #[test]
        fn wanted_transactions_are_copied_byte_for_byte(all in transactions(), checksum: bool) {
            let (file, wanted, expected) = log(&all, checksum);
            prop_assert_eq!(select(&file, &wanted).unwrap(), (expected.clone(), wanted.clone()));
            prop_assert_eq!(select(&expected, &wanted).unwrap().0, expected);
        }

        #[test]
        fn mutated_and_truncated_logs_do_not_panic(
            all in transactions(),
            checksum: bool,
            changes in prop::collection::vec(any::<(Index, u8)>(), 1..6),
            end: Index,
        ) {
            let (mut file, wanted, _) = log(&all, checksum);
            for (at, byte) in changes {
                *at.get_mut(&mut file) = byte;
            }
            assert_bounded(&file, &wanted);
            assert_bounded(&file[..end.index(file.len())], &wanted);
        }

        #[test]
        fn arbitrary_events_do_not_panic(
            events in prop::collection::vec((prop_oneof![0u8..45, 160u8..166], prop::collection::vec(any::<u8>(), 0..80)), 0..8),
            checksum: bool,
            tail in prop::collection::vec(any::<u8>(), 0..30),
        ) {
            let mut file = head(checksum);
            file.extend(events.iter().flat_map(|(kind, body)| event(*kind, body, checksum)));
            let wanted = format!("{UUID}:1-9").parse().unwrap();
            assert_bounded(&file, &wanted);
            assert_bounded(&[file, tail].concat(), &wanted);
        }
    }

    #[test]
    fn damaged_transaction_fails_its_checksum() {
        let (_, wanted, mut file) = log(&[(kind::GTID, true, vec![1, 2, 3])], true);
        let at = file.len() - CHECKSUM_LEN - 1;
        file[at] ^= 1;
        assert_eq!(select(&file, &wanted).unwrap_err().to_string(), "checksum mismatch in a binary log event");
    }
}
