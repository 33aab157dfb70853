//! Instances on three worker nodes. `dev/test.sh nodes` runs these tests one at a time.

mod benchmark;
mod chaos;
mod drains;
mod failures;
mod platforms;
mod proxy;
mod rewind;
