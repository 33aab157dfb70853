//! Measures how the time to parse input grows from its usual size to ten times that size.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark prints its results and stops on an error")]

use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use baton::{
    controllers::fleet::response,
    core::{fleet::Reader, model::gtid::GtidSet},
    import::{Options, mha},
};
use serde_json::{Value, json};

const RUNS: usize = 9;

fn inventory(rows: usize) -> String {
    let row = |at: usize| json!({ "name": format!("shop-{}", at / 4), "host": format!("db-{at}.example") });
    (0..rows).map(row).collect::<Value>().to_string()
}

fn gtid_set(sources: usize) -> String {
    let source = |at: usize| format!("{at:08x}-0000-0000-0000-000000000000:1-5:7-9");
    (0..sources).map(source).collect::<Vec<_>>().join(",")
}

fn mha_file(servers: usize) -> String {
    let sections: Vec<_> = (0..servers).map(|at| format!("[server{at}]\nhostname=db-{at}.example\n")).collect();
    format!("[server default]\nuser=dba\n{}", sections.concat())
}

/// Prints the shortest time of each size, and their ratio. Runs of the two sizes alternate.
fn compare<T>(name: &str, usual: usize, input: fn(usize) -> String, parse: impl Fn(&str) -> T) {
    let inputs = [input(usual), input(usual * 10)];
    let mut best = [Duration::MAX; 2];
    for _ in 0..RUNS {
        for (input, best) in inputs.iter().zip(&mut best) {
            let start = Instant::now();
            black_box(parse(input));
            *best = start.elapsed().min(*best);
        }
    }
    let [small, large] = best;
    println!(
        "{name}: {usual} in {small:.1?}, {} in {large:.1?}, ratio {:.1}",
        usual * 10,
        large.div_duration_f64(small)
    );
}

fn main() {
    compare("inventory rows", 1000, inventory, |text| {
        let mut reader = Reader::default();
        response::read(text.as_bytes(), None, "", &mut reader).unwrap();
        reader.finish()
    });
    compare("GTID sources", 100, gtid_set, |text| text.parse::<GtidSet>().unwrap());
    compare("MHA servers", 12, mha_file, |text| mha::import(text, None, "shop", &Options::default()).unwrap());
}
