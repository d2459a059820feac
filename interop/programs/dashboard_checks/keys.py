"""Checks the keys view: browsing, editing, history, deletion, unusual values, and the displayed commands."""

import json
import re

from harness import Lab, check, step
from playwright.sync_api import Browser, expect

from . import clusters
from .browser import NARROW, Tab
from .clusters import Target

MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script>'
# Each of these keys would break a command line that is not quoted properly.
ODD_KEYS = [b'odd/it\'s $(a) `b` "c" \\n!', b"-dash", b"odd/\xff\xfe'\n", b"odd/\0zero", "odd/grün\u202e".encode()]


def test(lab: Lab, chromium: Browser) -> None:
    with clusters.node(lab, "keys") as (target, _), Tab(chromium, target.url) as tab:
        for part in (browse, edit, history, delete, odd_values, commands, shards, watch_fallbacks):
            part(target, tab)


def names(tab: Tab) -> list[str]:
    return tab.page.locator(".entries code").all_inner_texts()


def open_key(tab: Tab, key: str, **parameters: str) -> None:
    tab.go("keys", key=key, **parameters)
    expect(tab.page.locator(".detail h2")).to_have_text(key)


def begin_edit(tab: Tab, key: str, value: str) -> None:
    open_key(tab, key)
    tab.click("Edit")
    tab.role("textbox", "Value").fill(value)


def browse(target: Target, tab: Tab) -> None:
    many = [f"many/{it:04}" for it in range(1000)]
    folders = [f"wide/{it:02}/{key:02}" for it in range(45) for key in range(60)]
    target.put_all({key.encode(): b"v" for key in [*many, *folders, "app/a", "app/b/c", "top"]})
    with step("keys are folded into folders with their counts, or listed flat"):
        tab.go("keys")
        tab.sees(re.compile(r"app/\s+2 keys\s+many/\s+1,000 keys\s+top\s+rev \d+\s+wide/\s+2,700 keys"), ".entries")
        tab.page.locator(".entries a", has_text="app/").click()
        tab.until("the folder", lambda: names(tab) == ["a", "b/"])
        tab.click("Flat")
        tab.until("the flat list", lambda: names(tab) == ["app/a", "app/b/c"])
    with step("a prefix search is paginated without skipping any key or folder"):
        tab.role("searchbox", "Search by prefix").fill("many/00")
        tab.page.keyboard.press("Enter")
        for button, expected in [(None, many[:50]), ("Next page", many[50:100]), ("Previous page", many[:50])]:
            if button:
                tab.click(button)
            tab.until(expected[0], lambda expected=expected: names(tab) == expected)
        tab.go("keys", prefix="wide/")
        tab.sees("00/", ".entries")
        first = names(tab)
        check(len(first) < 45, "one page read 45 large folders")
        tab.click("Next page")
        tab.until("the other folders", lambda: first + names(tab) == [f"{it:02}/" for it in range(45)])
    with step("another client's write arrives through a watch, without stealing the focus or clearing input"):
        tab.go("keys", prefix="app/")
        tab.sees("Live", ".foot")
        field = tab.role("searchbox", "Search by prefix")
        field.fill("half typ")
        target.cli("put", "app/new", "1")
        tab.sees("app/new", ".changes")
        tab.until("the new key", lambda: "new" in names(tab))
        expect(field).to_be_focused()
        expect(field).to_have_value("half typ")


def edit(target: Target, tab: Tab) -> None:
    with step("a key is created and edited by keyboard"):
        tab.role("link", "New key").press("Enter")
        expect(tab.role("textbox", "Key")).to_be_focused()
        tab.type("colour\t\t\tred\t\t\n")
        tab.sees("red", ".value")
        check(target.get("app/colour") == b"red", "the key was not created")
        tab.role("button", "Edit").press("Enter")
        expect(tab.role("textbox", "Value")).to_be_focused()
        tab.page.keyboard.press("Control+A")
        tab.type("grün\t\t\n")
        tab.sees("grün", ".value")
        expect(tab.role("button", "Edit")).to_be_focused()
        check(target.get("app/colour") == "grün".encode(), "the key was not written")
    with step("a conflict writes nothing and shows the differences"):
        begin_edit(tab, "app/colour", "mine")
        target.cli("put", "app/colour", "theirs")
        tab.sees("changed while you were editing")
        tab.role("button", "Save").dblclick(delay=100)
        tab.sees(re.compile(r"− theirs\s+\+ mine"), ".diff")
        expect(tab.page.locator(".conflict")).to_be_focused()
        check(target.get("app/colour") == b"theirs", "the conflict overwrote the key")
        tab.click("Overwrite")
        tab.sees("mine", ".padded .value")
    with step("creating a key does not overwrite an existing one, and editing a key keeps its lease"):
        tab.go("keys", new="1", prefix="app/colour")
        tab.click("Save")
        tab.sees("Conflict")
        tab.click("Discard my edit")
        check(target.get("app/colour") == b"mine", "the key was replaced")
        lease = target.cli("ctl", "lease", "grant", "600").split()[1]
        target.cli("put", "app/leased", "1", "--lease", lease)
        begin_edit(tab, "app/leased", "2")
        tab.click("Save")
        tab.sees("2", ".value")
        check("app/leased" in target.cli("ctl", "lease", "timetolive", lease, "--keys"), "the key lost its lease")
    with step("a write whose response is lost is reported as unknown, and is safe to retry"):
        begin_edit(tab, "app/a", "once")
        tab.page.route("**/kv/txn", lambda route: (route.fetch(), route.abort())[1], times=1)
        tab.click("Save")
        tab.sees("The outcome is unknown")
        tab.click("Save")
        tab.sees("once", ".padded .value")
        check(json.loads(target.cli("get", "app/a", "-w", "json"))["kvs"][0]["version"] == 2, "it was written twice")


def history(target: Target, tab: Tab) -> None:
    with step("the history shows differences, keeps large numbers exact, and ends at a compaction"):
        for step_number in range(1, 9):
            target.cli("put", "app/json", f'{{"id":9007199254740993,"step":{step_number}}}')
        open_key(tab, "app/json")
        tab.sees('"id": 9007199254740993', ".value")
        tab.click("History")
        tab.sees(re.compile(r'Version 8.*−\s+"step": 7\s+\+\s+"step": 8', re.S), ".history")
        tab.click("Show older versions")
        tab.sees("Version 1", ".history")
        revision = json.loads(target.cli("get", "app/json", "-w", "json"))["header"]["revision"]
        target.cli("ctl", "compaction", str(revision - 1))
        tab.page.reload()
        tab.click("History")
        tab.sees("Older versions were compacted")
        tab.sees_no("Version 6")


def delete(target: Target, tab: Tab) -> None:
    with step("a deletion only removes the keys that were shown, and only if they are unchanged"):
        target.put_all({b"old/1": b"", b"old/2": b""})
        tab.go("keys", prefix="old/")
        tab.click("Delete the keys with this prefix")
        tab.sees("old/2", "dialog")
        target.cli("put", "old/2", "changed")
        tab.click("Delete 2 keys")
        tab.sees("Nothing was deleted", "dialog")
        tab.sees("old/2", "dialog")
        check(target.keys("old/") == ["old/1", "old/2"], "a key was deleted")
        target.cli("put", "old/3", "unseen")
        tab.click("Delete 2 keys")
        tab.until("the list", lambda: names(tab) == ["3"])
        open_key(tab, "old/3")
        tab.click("Delete…")
        tab.click("Delete 1 key")
        tab.sees("This key does not exist")
    with step("deleting a large prefix removes 100 keys, and so does the displayed command"):
        tab.go("keys", prefix="many/")
        tab.click("Delete the keys with this prefix")
        tab.sees("There are 1,000 keys", "dialog")
        tab.click("Delete 100 keys")
        tab.sees("900 keys", ".foot")
        tab.click("Delete the keys with this prefix")
        target.shell(tab.copy_command("dialog"))
        tab.page.keyboard.press("Escape")
        tab.sees("800 keys", ".foot")


def odd_values(target: Target, tab: Tab) -> None:
    with step("HTML in keys and values stays text"):
        target.put_all({MARKUP.encode(): MARKUP.encode()})
        open_key(tab, MARKUP, flat="1")
        tab.sees(MARKUP, ".value")
        tab.sees(MARKUP, ".entries")
        check(tab.page.locator("main img, main script").count() == 0, "markup has become elements")
    with step("bytes that are not UTF-8, and carriage returns, survive an edit"):
        for value in (b"\xff\x00\xfe", b"a\r\nb"):
            target.put_all({f"raw/{len(value)}".encode(): value})
            open_key(tab, f"raw/{len(value)}")
            tab.click("Edit")
            expect(tab.role("textbox", "Value")).to_have_value(value.hex(" "))
            tab.role("textbox", "Value").fill(f"{value.hex()} 8")
            tab.sees("Invalid hex")
            tab.role("textbox", "Value").fill(f"{value.hex()} 80")
            tab.click("Save")
            tab.sees(f"{value.hex(' ')} 80", ".value")
            check(target.get(f"raw/{len(value)}") == value + b"\x80", "the bytes changed")
    with step("JSON that is cut within a string of quotes, or deeply nested, is shown in part"):
        # The first value used to hang the page, because each quote started a new search for the end of the string.
        for number, value in enumerate([b'["' + b'\\"' * 400_000 + b'"]', b"[" * 40_000 + b"]" * 40_000]):
            target.put_all({f"json/{number}".encode(): value})
            open_key(tab, f"json/{number}")
            tab.sees("Only the start")
            tab.sees(value[2:8].decode() if number == 0 else "[", ".value.json")
    with step("a value of 1 MB is shown in part, compared, edited and downloaded whole"):
        large = b"0123456789" * 100_000
        target.put_all({b"large": large})
        open_key(tab, "large")
        tab.sees("Only the start of this 977 KiB value is shown")
        check(len(tab.page.locator(".value").inner_text()) < 100_000, "the whole value is in the page")
        with tab.page.expect_download() as download:
            tab.click("Download the value")
        check(download.value.path().read_bytes() == large, "the download differs")
        tab.click("Edit")
        tab.role("textbox", "Value").press("Control+End")
        tab.page.keyboard.type("!")
        tab.click("Save")
        tab.click("History")
        tab.sees("+ !", ".diff")
        check(target.get("large") == large + b"!", "the value differs")
        tab.page.set_viewport_size(NARROW)
        tab.check_width()
        tab.page.set_viewport_size({"width": 1280, "height": 800})


def commands(target: Target, tab: Tab) -> None:
    with step("the displayed commands for unusual keys have the same effect in a shell as on the page"):
        for number, key in enumerate(ODD_KEYS):
            target.put_all({key: f"value-{number}".encode()})
            tab.go("keys", key="".join(f"\\x{byte:02x}" for byte in key))
            tab.sees(f"value-{number}", ".value")
            check(f"value-{number}" in target.shell(tab.copy_command(".detail")), f"the get of {key!r} differs")
            text = f"-{number} 'a' \"b\" $HOME \\ é\nEND\n\tc"
            tab.click("Edit")
            tab.role("textbox", "Value").fill(text)
            line = tab.copy_command(".editor")
            check("SUCCESS" in target.shell(line) and "FAILURE" in target.shell(line), f"{line} does not compare")
            tab.click("Cancel")
            tab.until("the value", lambda text=text: tab.page.locator(".value").all_text_contents() == [text])
            tab.click("Delete…")
            target.shell(tab.copy_command("dialog"))
            tab.click("Cancel")
            tab.sees("This key does not exist")
    with step("the commands of the other views run"):
        for view in ("overview", "cluster", "keys", "locks", "failovers"):
            tab.go(view)
            tab.page.reload()
            tab.sees("trimaran", ".command")
            for line in tab.page.locator(".command code").all_text_contents():
                # These two commands never exit. Also, `doctor` exits with 5 if it finds problems with the test machine.
                if " watch " in line or " lock " in line:
                    line = f"timeout 2 {line}; [ $? = 124 ]"
                target.shell(f"{line} || [ $? = 5 ]" if line.endswith("doctor") else line)


def shards(target: Target, tab: Tab) -> None:
    with step("a multi-shard list is polled, a single shard is watched, and a deletion spans shards"):
        target.cli("keyspace", "create", "carts", "--shards", "4", "--partition", "/")
        for number in range(8):
            target.cli("put", "--keyspace=carts", f"o{number}/item", "apple")
        tab.go("keys")
        tab.role("combobox", "Keyspace").select_option("carts")
        tab.sees("a watch cannot span shards", ".foot")
        target.cli("put", "--keyspace=carts", "other", "1")
        tab.sees("other", ".entries")
        tab.page.locator(".entries a", has_text="o1/").click()
        tab.sees("Live", ".foot")
        tab.go("keys", keyspace="carts", prefix="o", key="o1/item")
        tab.sees("Live", ".detail")
        tab.click("Delete the keys with this prefix")
        tab.click("Delete 9 keys")
        tab.sees("No keys with this prefix")
        check(target.keys("", "--keyspace=carts") == [], "keys are left")
    with step("a watch that is rejected for a reason other than sharding is retried"):
        rejection = '{"result":{"created":true,"canceled":true,"cancel_reason":"too many watches"}}\n'
        tab.go("overview")
        tab.page.route("**/v3/watch", lambda route: route.fulfill(body=rejection), times=1)
        tab.go("keys", keyspace="carts", prefix="o1/")
        tab.sees("Live", ".foot")


def watch_fallbacks(target: Target, tab: Tab) -> None:
    with step("a range with many changes is polled instead of watched"):
        tab.go("keys", prefix="burst/")
        tab.sees("Live", ".foot")
        target.put_all({f"burst/{it}".encode(): b"" for it in range(100)})
        tab.sees("too many changes to follow", ".foot")
        tab.sees("100 keys", ".foot")
    with step("a hidden tab holds no watch and sends nothing, and catches up when it is shown"):
        tab.go("keys", prefix="app/")
        tab.sees("Live", ".foot")
        tab.set_hidden(True)
        tab.until("the end of the watch", lambda: target.metric("etcd_debugging_mvcc_watcher_total") == 0)
        with Tab(tab.context.browser, target.url) as visible:
            visible.go("overview")
            visible.wait_for_refreshes(1)
            before = len(tab.calls)
            target.cli("put", "app/unseen", "1")
            visible.wait_for_refreshes(4)
        check(tab.calls[before:] == [], f"the hidden tab called {tab.calls[before:]}")
        tab.set_hidden(False)
        tab.sees("unseen", ".entries")
        tab.until("the watch", lambda: target.metric("etcd_debugging_mvcc_watcher_total") == 1)
