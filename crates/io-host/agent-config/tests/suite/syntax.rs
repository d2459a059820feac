//! Tests the JSON and HCL parsers, and the normalization of definitions.

use agent_config::limits::DEPTH_MAX;
use serde_json::json;

use crate::harness::{assert_error, from_flags, hcl, json};

#[test]
fn every_way_of_writing_a_service_gives_the_same_definition() {
    let expected = json!({
        "name": "web", "port": 80, "tags": ["a", "b"], "enable_tag_override": true, "token": "t",
        "meta": {"Team.Name": "x"}, "weights": {"passing": 2, "warning": 1},
        "tagged_addresses": {"lan": {"address": "::1"}},
        "checks": [{"args": ["true"]}, {"http": "u", "header": {"X-A": ["1"]}}],
    });
    let blocks = r#"# comment
        service { // comment
          name = "web" port = 0x50, /* comment */ tags = ["a", "b",]
          enable_tag_override = true
          "token" = "t"
          meta { "Team.Name" = "x" }
          weights { passing = 2 }
          tagged_addresses "lan" { address = "::1" }
          check { args = ["true"] }
          check { http = "u", header { X-A = ["1"] } }
        }"#;
    let objects = r#"services = [{
          name = "web", port = 80, tags = ["a"], tags = ["b"], enableTagOverride = true, token = "t",
          meta = { Team.Name = "x" }, weights = { Passing = 2 },
          tagged_addresses = { lan { address = "::1" } }
          checks = [{ ScriptArgs = ["true"] } { http = "u" header = { "X-A" = ["1"] } }]
        }]"#;
    let converted = r#"{"Service": [{"Name": "web", "Port": 80, "Tags": ["a", "b"], "Address": null,
        "EnableTagOverride": true, "token": "t", "meta": [{"Team.Name": "x"}], "weights": [{"passing": 2}],
        "tagged_addresses": [{"lan": [{"address": "::1"}]}],
        "checks": [{"args": ["true"]}, {"HTTP": "u", "header": [{"X-A": ["1"]}]}]}]}"#;
    for loaded in [hcl(blocks), hcl(&blocks.replace('\n', "\r\n")), hcl(objects), json(converted)] {
        let services = loaded.unwrap().services;
        assert_eq!(services.iter().map(|it| &it.json).collect::<Vec<_>>(), [&expected]);
    }
}

#[test]
fn a_definition_keeps_its_line_and_its_unknown_keys() {
    let text = "service {\n Chek { ttl = 1 }\n}\nservices = [\n {},\n { check { ttl = -1.5 } }\n]";
    let services = hcl(text).unwrap().services;
    assert_eq!(services.iter().map(|it| it.line).collect::<Vec<_>>(), [1, 5, 6]);
    assert_eq!(services[0].json, json!({"Chek": {"ttl": 1}}));
    assert_eq!(services[2].json, json!({"check": {"ttl": -1.5}}));
    assert!(services[0].file.ends_with("a.hcl"));
    let checks = json("{\n\"check\":\n{},\n\"checks\": [\n{},\n{}]}").unwrap().checks;
    assert_eq!(checks.iter().map(|it| it.line).collect::<Vec<_>>(), [2, 5, 6]);
}

#[test]
fn hcl_numbers_support_bases_and_exponents() {
    let config = hcl("check { args = [010, 0xe, -3, 80.0, 1e3, 0.5] }").unwrap();
    assert_eq!(config.checks[0].json["args"], json!([8, 14, -3, 80, 1000, 0.5]));
}

#[test]
fn hcl_strings_are_not_interpolated() {
    for (written, meant) in [
        (r#""${HOME:-/} $${A} $B %{http_code} 5%""#, "${HOME:-/} $${A} $B %{http_code} 5%"),
        (r#""${f("a\n", {})} \"b\"""#, r#"${f("a\n", {})} "b""#),
        (r#""\t\\\u00e9\a é # //""#, "\t\\é\x07 é # //"),
        (r#""\u0024{\U0001F600""#, "${\u{1f600}"),
        ("<<EOF\n  a \"${B\" \\n\n  EOF\n", "  a \"${B\" \\n\n"),
        ("<<-EOF\n    a\n  b\n  EOF\n", "  a\nb\n"),
        ("\"\"", ""),
    ] {
        let config = hcl(&format!("check {{ notes = {written} }}")).unwrap();
        assert_eq!(config.checks[0].json["notes"], meant);
    }
}

#[test]
fn a_syntax_error_names_its_line() {
    for text in [
        "a = \"b\nc = 1",
        "a = \"${b\"\n\n",
        "a = \"\\q\"\nb = 1",
        "a = b",
        "a = 1 + 1",
        "a: 1",
        "a\nb = 1",
        "a =\n\n",
        "a {\nb = 1",
        "a = [1}",
        "}",
        "/* a\n",
        "a = <<EOF\nb\n",
    ] {
        assert_error(hcl(&format!("/*\n*/ ui = true\n{text}")), "a.hcl:3: invalid HCL: ");
    }
    for text in ["\"a\": 1,}", "\"a\" 1}", "\"a\": \"b\n\"}", "\"a\": 1} x", "\"a\": 1\n\n"] {
        assert_error(json(&format!("{{\n\n{text}")), "a.json:3: invalid JSON: ");
    }
    assert_error(json("1"), "a.json:1: the file must be an object");
    assert_error(hcl("service {\n\nmeta = 1 }"), "a.hcl:3: `meta` must be an object");
}

#[test]
fn nesting_is_bounded() {
    let nested = |depth| format!("{}{}", "check {".repeat(depth), "}".repeat(depth));
    assert_eq!(hcl(&nested(DEPTH_MAX - 1)).err(), None);
    for text in [nested(DEPTH_MAX), format!("a = {}", "[".repeat(100_000)), "a ".repeat(100_000)] {
        assert_error(hcl(&text), "a.hcl:1: values are nested more than 16 levels deep");
    }
    assert_error(json(&"[".repeat(100_000)), "a.json:1: invalid JSON: values are nested");
    assert_error(hcl(&format!("a = {}1", "-".repeat(100_000))), "a.hcl:1: invalid HCL");
}

#[test]
fn malformed_input_loads_or_fails_with_a_line_number() {
    let text = "service \"é\" { a = [1, -2.5, \"${x}\\n\"] /* c */ b = <<-E\n x\n E\n} # d";
    for (at, _) in text.char_indices() {
        for inserted in ["", "\"", "{", "}", "[", "]", "=", "\\", "\n", "${", "<<"] {
            let (head, tail) = text.split_at(at);
            for damaged in [format!("{head}{inserted}"), format!("{head}{inserted}{tail}")] {
                if let Err(error) = from_flags(&["-hcl", &damaged]) {
                    assert!(error.starts_with("-hcl[1]:"), "{error}");
                }
            }
        }
    }
}

#[test]
fn a_repeated_section_is_ambiguous_in_json() {
    let text = "{\"service\": {\"check\": {},\n\"check\": {}}}";
    assert_error(json(text), "a.json:2: this key repeats the one on line 1");
    assert_eq!(json(r#"{"server": false, "server": false}"#).err(), None);
}
