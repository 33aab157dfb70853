//! Reads an inventory from its source.

mod web;

use std::{collections::BTreeMap, time::Duration};

use crate::{
    controllers::fleet::resource::Source,
    core::{
        fleet::{Inventory, Reader},
        model::id::ServerAddr,
    },
    http_client::Request,
    mysql::{
        options::{Account, Pem},
        statement::Database,
    },
};

/// Timeout for an inventory's SQL query, or for one page of an HTTP inventory.
const LIMIT: Duration = Duration::from_secs(30);

/// Reads an inventory. `single_page` is `source.http.singlePage`.
///
/// # Errors
/// The reason why it cannot be read.
pub(super) async fn read(source: Source, single_page: bool, mut reader: Reader) -> Result<Inventory, String> {
    match source {
        Source::Rows(rows) => {
            let added = rows.into_iter().try_for_each(|row| reader.add(&Vec::from_iter(row)));
            added.map(|()| reader.finish()).map_err(|error| error.to_string())
        }
        Source::Sql { host, port, user, password, database, ca, query } => {
            let addr = ServerAddr::new(&host, port).map_err(|error| error.to_string())?;
            let account = Account { user, password };
            let database = Database { addr, account, name: database, ca: ca.map(Pem) };
            let mut added = Ok(());
            let each = |cells: Vec<(String, Option<String>)>| {
                let cells: Vec<_> = cells.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect();
                added = reader.add(&cells);
                added.is_ok()
            };
            database.each_row(&query, LIMIT, each).await.map_err(|error| error.to_string())?;
            added.map(|()| reader.finish()).map_err(|error| error.to_string())
        }
        Source::Http { url, pointer, headers, ca } => {
            let request = Request {
                url,
                method: "GET".to_owned(),
                headers: BTreeMap::new(),
                secret_headers: headers,
                body: Some(String::new()),
                ca,
                timeout: LIMIT,
            };
            web::read(request, &pointer, single_page, reader).await
        }
    }
}
