//! The SQL of `docs/mysql.md` that creates Baton's account. Its name and password are `least` here.

use baton::{core::model::version::Flavor, testing::series::Series};

/// Returns the documented statements that create the account on a release series.
pub(super) fn statements(series: Series) -> Vec<String> {
    let version = series.version();
    let mark = match version.flavor {
        Flavor::MariaDb => "-- mariadb-10.11",
        Flavor::MySql if version.series() >= (8, 0) => "-- mysql-8.0",
        Flavor::MySql => "-- mysql-5.6",
    };
    block(mark)
}

/// Returns the statements of the SQL block in `docs/mysql.md` that starts with `mark`.
pub(super) fn block(mark: &str) -> Vec<String> {
    let page = include_str!("../../docs/mysql.md");
    let block =
        page.split("```sql\n").find(|block| block.starts_with(mark)).expect("docs/mysql.md must have this SQL block");
    let text = block.split("```").next().unwrap();
    let statements =
        text.split(";\n").map(|statement| statement.replace(mark, "").trim().replace("'baton'@", "'least'@"));
    statements.filter(|statement| !statement.is_empty()).map(|text| text.replace("change-me", "least")).collect()
}
