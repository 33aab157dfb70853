//! Tests of a dialog that stays open while the primary changes.

use regex::Regex;
use serde_json::{Value, json};

use super::{World, key, pages, post};

/// Returns the values that a plan's form submits.
fn submitted(plan: &str, mut typed: Value) -> Value {
    let hidden = Regex::new(r#"<input type="hidden" name="(\w+)" value="([^"]*)">"#).unwrap();
    for field in hidden.captures_iter(plan) {
        typed[&field[1]] = json!(field[2]);
    }
    typed
}

#[tokio::test]
async fn action_is_for_the_primary_that_its_plan_showed() {
    let server = "shop-db-2:3306";
    for (act, creates) in [("failover", true), ("switchover", true), ("StopReplica", true), ("maintain", false)] {
        let world = World::of(5);
        let pages = pages(&world);
        let (_, plan) = post(&pages, "shop/plan", json!({ "act": act, "server": server })).await;
        let form = submitted(&plan, json!({ "reason": "drill", "minutes": "30" }));
        let (_, done) = post(&pages, "shop/do", form.clone()).await;
        let asked = world.asked();
        assert!(done.contains("✓ Done"), "{act}: {done}");
        assert_eq!(asked.contains("expected: Some(Expected { primary: Some(\"shop-db-1:3306\")"), creates, "{asked}");

        world.made().get_mut(&key("shop")).unwrap().object.status.as_mut().unwrap().primary = Some(server.to_owned());
        let (_, refused) = post(&pages, "shop/do", form).await;
        assert!(refused.contains("the primary is shop-db-2:3306"), "{act}: {refused}");
        assert_eq!(world.asked(), "");
    }
}

#[tokio::test]
async fn plan_of_a_maintenance_names_its_effect_on_failovers() {
    let pages = pages(&World::of(5));
    let (_, plan) = post(&pages, "shop/plan", json!({ "act": "maintain", "server": "shop-db-3:3306" })).await;
    assert!(plan.contains("A failover stays possible: Baton would promote shop-db-"), "{plan}");
}
