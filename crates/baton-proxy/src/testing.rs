//! Entry point for the fuzzer, which reaches every parser of untrusted bytes.

use crate::{
    protocol::{
        Capabilities,
        auth::{self, Challenge},
        command,
        handshake::{Greeting, Login},
        outcome::ServerError,
        response::{Response, Shape},
        tracking::Tracking,
    },
    scan::{Scanner, Syntax},
    session::{Execution, Session, sql::Answer},
};

/// Parses `input` as every kind of packet, and as SQL text. Its first byte selects the settings.
///
/// # Panics
/// If a result depends on how the input is split, which is a bug.
pub fn parse(input: &[u8]) {
    let Some((&settings, bytes)) = input.split_first() else { return };
    let flag = |bit: u8| settings >> bit & 1 == 1;
    if let (Ok(greeting), Ok((login, proof))) = (Greeting::parse(bytes), Login::parse(bytes, Capabilities::all())) {
        drop((greeting.encode(), greeting.tracks_sessions(), login.encode(&greeting, flag(0), proof)));
    }
    drop((Login::placeholder("").changed_user(bytes), ServerError::parse(bytes), Challenge::of_switch(bytes)));
    drop((command::text_offset(bytes, flag(0)), command::execution(bytes, settings.into(), flag(0))));
    auth::admits(bytes.get(..300).unwrap_or(bytes), [10, 0, 0, settings].into());
    let shapes = [Shape::Results, Shape::Cursor, Shape::Rows, Shape::Prepared(1)];
    let shape = shapes.into_iter().nth(usize::from(settings >> 6)).unwrap_or(Shape::Text);
    let response =
        || Response::new(shape, flag(2), if flag(3) { Tracking::Only(<_>::default()) } else { Tracking::None });
    let [whole, pieces] = [bytes.len().max(1), 3].map(|size| {
        let mut scanner = Scanner::new(Syntax { no_backslash_escapes: flag(0), double_bytes: flag(1) });
        bytes.chunks(size).for_each(|piece| scanner.feed(piece));
        let (effects, mut session) = (scanner.finish(), Session::default());
        session.run(&effects);
        let (mut response, mut output, mut unread) = (response(), Vec::new(), Vec::new());
        let relayed = bytes.chunks(size).try_for_each(|piece| {
            unread.extend_from_slice(piece);
            let used = response.relay(&unread, &mut output, &mut Execution::new(&mut session, effects.does));
            used.map(|used| drop(unread.drain(..used)))
        });
        (effects, relayed.map(|()| output), session.restore_requests())
    });
    assert_eq!(whole, pieces);
    let (mut answer, mut session) = (Answer::default(), Session::default());
    session.run(&whole.0);
    if response().relay(bytes, &mut Vec::new(), &mut answer).is_ok() {
        session.take_read(&[answer], true);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn no_input_makes_a_parser_panic(bytes in vec(prop_oneof![0..4_u8, 0xfb..=0xff_u8, any::<u8>()], 0..200)) {
            super::parse(&bytes);
        }

        #[test]
        fn text_has_the_same_effects_however_it_is_split(text in "(SET|KILL| |@|a|1|;|'|`|\\\\|/\\*|\\*/|!|--|\n|:=|,|\\(){0,40}") {
            super::parse(text.as_bytes());
        }
    }
}
