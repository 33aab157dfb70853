//! Builds the commands with which a user inspects and saves the errant transactions of a quarantined server, and then
//! rebuilds it. The commands match the server's version.

use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    version::{Flavor, Version},
};

/// Maximum length of a GTID set that is included literally in a command, in bytes.
const SET_MAX: usize = 1000;

/// Returns the instructions for `server`, in order. `errant` is its set of errant transactions. `saved` is the location
/// to which they were already exported, if any.
pub fn instructions(
    version: Version,
    server: &ServerAddr,
    primary: &ServerAddr,
    errant: &GtidSet,
    saved: Option<&str>,
) -> Vec<String> {
    let login = format!("--host={} --port={} --user=USER --password", server.host(), server.port());
    let (reader, selection) = reader(version, errant);
    let read = format!("{reader} --read-from-remote-server {login} --to-last-log {selection}");
    let first = match version.flavor {
        Flavor::MySql => "Previous_gtids",
        Flavor::MariaDb => "Gtid_list",
    };
    let mut steps = vec![
        format!(
            "Find FILE, the binary log in which the errant transactions start: run SHOW BINARY LOGS on \
             {server}, and take the newest file whose {first} event (SHOW BINLOG EVENTS IN 'FILE' LIMIT \
             3) includes none of them"
        ),
        format!("Inspect the errant transactions: {read} --base64-output=DECODE-ROWS --verbose FILE"),
    ];
    steps.push(match saved {
        Some(location) => format!("The errant transactions were exported to {location}"),
        None => format!("Export the errant transactions: {read} --result-file=extra.sql FILE"),
    });
    let skip = if version.flavor == Flavor::MySql { " --skip-gtids" } else { "" };
    let client = if version.flavor == Flavor::MySql { "mysql" } else { "mariadb" };
    let target = format!("--host={} --port={} --user=USER --password", primary.host(), primary.port());
    steps.push(format!(
        "To keep the errant transactions, inspect them and then apply them to the primary: \
         {read}{skip} FILE | {client} {target}"
    ));
    steps.push(format!(
        "Add {server} to spec.maintenance before you rebuild it. Remove the entry afterward, and Baton \
         makes the server a replica"
    ));
    steps.push(rebuild(version, server, primary));
    steps
}

/// Returns the name of the binlog reader program, and the options that select the transactions in `errant`.
fn reader(version: Version, errant: &GtidSet) -> (&'static str, String) {
    let text = errant.to_string();
    match version.flavor {
        Flavor::MySql if text.len() <= SET_MAX => ("mysqlbinlog", format!("--include-gtids='{text}'")),
        Flavor::MySql => {
            ("mysqlbinlog", "--include-gtids='SET' (replace SET with extra.set from the status)".to_owned())
        }
        // `mariadb-binlog` selects by server ID and position, not by GTID set.
        Flavor::MariaDb => {
            let servers: Vec<_> = text.split(',').filter_map(|part| part.split_once(':')?.0.split_once('-')).collect();
            let first = text.rsplit(':').next().and_then(|run| run.split('-').next()?.parse::<u64>().ok());
            let selection = match (servers.as_slice(), first) {
                ([(domain, id)], Some(first @ 2..)) if version.reads_binlog_from_gtid() => {
                    format!("--server-id={id} --start-position={domain}-{id}-{}", first.saturating_sub(1))
                }
                ([(_, id)], _) => {
                    format!(
                        "--server-id={id} --start-position=POS (replace POS with the offset of the first \
                         errant transaction)"
                    )
                }
                _ => "--server-id=ID --start-position=POS (run once for each server ID in extra.set, with \
                     the offset of its first errant transaction as POS)"
                    .to_owned(),
            };
            ("mariadb-binlog", selection)
        }
    }
}

fn rebuild(version: Version, server: &ServerAddr, primary: &ServerAddr) -> String {
    let discards = format!("Rebuild {server}, which discards all its data");
    match version.flavor {
        Flavor::MySql if version.has_clone() => format!(
            "{discards}. The donor needs the clone plugin too, and may also be a replica of the same \
             version. Omit INSTALL PLUGIN if it is loaded. Run on {server}: SET GLOBAL offline_mode = ON; \
             SET GLOBAL read_only = ON; SET GLOBAL super_read_only = OFF; \
             INSTALL PLUGIN clone SONAME 'mysql_clone.so'; SET GLOBAL \
             clone_valid_donor_list = '{donor}'; CLONE INSTANCE FROM 'USER'@'{host}':{port} IDENTIFIED \
             BY 'PASSWORD';",
            donor = format_args!("{}:{}", primary.host(), primary.port()),
            host = primary.host(),
            port = primary.port(),
        ),
        Flavor::MySql => {
            format!("{discards}: restore a backup of a replica on it, and set gtid_purged to the backup's GTID set")
        }
        Flavor::MariaDb => format!(
            "{discards}: restore a backup of a replica on it (mariadb-backup --backup --slave-info), \
             run RESET MASTER, and set gtid_slave_pos to the backup's GTID position"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(version: &str, errant: &GtidSet, saved: Option<&str>) -> String {
        let addr = |text: &str| text.parse().unwrap();
        instructions(version.parse().unwrap(), &addr("db-1:3306"), &addr("db-2:3307"), errant, saved).join("\n")
    }

    #[test]
    fn instructions_are_exact() {
        let set: GtidSet = "3e11fa47-71ca-11e1-9e33-c80aa9429562:101-103".parse().unwrap();
        let texts = ["9.7.4", "5.6.24"].map(|version| format!("{version}:\n{}", render(version, &set, None)));
        let errant = "0-1:101-103".parse().unwrap();
        let mariadb = format!("10.11.6-MariaDB:\n{}", render("10.11.6-MariaDB", &errant, Some("extra.binlog")));
        insta::assert_snapshot!(texts.into_iter().chain([mariadb]).collect::<Vec<_>>().join("\n\n"));
    }

    #[test]
    fn long_gtid_set_is_omitted_from_commands() {
        let runs: String = (1..500).map(|number| format!(":{}", number * 2)).collect();
        let set: GtidSet = format!("3e11fa47-71ca-11e1-9e33-c80aa9429562{runs}").parse().unwrap();
        assert!(render("9.7.4", &set, None).len() < 4000);
    }
}
