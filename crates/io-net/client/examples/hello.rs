//! The first example from the README. A test checks that the two stay in sync.

use trimaran_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    // One or more cluster members, as a list or a comma-separated string.
    let endpoints = std::env::var("TRIMARAN_ENDPOINTS").unwrap_or("127.0.0.1:2379".into());
    let client = Client::new([endpoints])?;

    client.put("greeting", "hello").await?;
    let greeting: Option<String> = client.get("greeting").await?.value_text();
    assert_eq!(greeting.as_deref(), Some("hello"));
    Ok(())
}
