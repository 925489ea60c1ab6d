//! Synthetic orders in JSON, which compress about as well as an application's events.

use fastrand::Rng;
use serde_json::json;

const NAMES: [&str; 8] = ["Amara", "Chen", "Dmitri", "Fatima", "Johanna", "Mateo", "Priya", "Yusuf"];
const CITIES: [&str; 6] = ["Auckland", "Hangzhou", "Lisbon", "Nairobi", "Rotterdam", "Toronto"];
const PRODUCTS: [&str; 6] = ["Desk lamp", "Espresso cups", "Hiking socks", "Notebook, dotted", "Rain jacket", "USB-C cable"];
const STATES: [&str; 4] = ["created", "paid", "shipped", "refunded"];

/// An order, cut off in its list of items. Padding it to the length instead would flatter the ratio.
pub(super) fn order(random: &mut Rng, len: usize) -> Vec<u8> {
    let head = json!({
        "order_id": format!("{:032x}", random.u128(..)),
        "created_at": format!("2026-03-29T14:{:02}:{:02}.{:03}Z", random.u8(..60), random.u8(..60), random.u16(..1000)),
        "status": random.choice(STATES),
        "customer": {"id": random.u32(..5_000_000), "name": random.choice(NAMES), "email": format!("{}@example.com", word(random))},
        "shipping": {"street": format!("{} {} Road", random.u8(1..), word(random)), "city": random.choice(CITIES), "zip": random.u16(..)},
        "payment": {"reference": format!("{:016x}", random.u64(..)), "total_cents": random.u32(..100_000), "currency": "EUR"},
    });
    let mut text = format!(r#"{{"order":{head},"items":["#).into_bytes();
    while text.len() < len {
        let item = json!({
            "sku": format!("SKU-{:06}", random.u32(..200_000)), "title": random.choice(PRODUCTS),
            "quantity": random.u8(1..5), "price_cents": random.u16(100..20_000),
        });
        text.extend(format!("{item},").bytes());
    }
    text.truncate(len);
    text
}

fn word(random: &mut Rng) -> String {
    (0..random.usize(5..12)).map(|_| random.lowercase()).collect()
}
