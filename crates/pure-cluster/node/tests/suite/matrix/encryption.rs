//! Tests that an encrypted disk contains no client data in plaintext.

use super::{Site, rows};
use crate::encryption::{SECRET, file_with, is_encrypted, rotate};
use crate::scaling::lane;

rows!(no_file_has_plaintext_after_a_conversion_or_rotation);

fn no_file_has_plaintext_after_a_conversion_or_rotation(site: &mut Site) {
    let write = |site: &mut Site| {
        for client in site.clients() {
            assert_eq!(client.write(site, "/secret", SECRET), Ok(()), "{client:?}");
        }
    };
    let shown = |site: &Site| {
        let disks = site.running().into_iter().map(|at| &site.cluster.disks[at]);
        disks.filter_map(|disk| file_with(disk, SECRET.as_bytes())).map(String::from).next()
    };
    write(site);
    assert_eq!(shown(site).is_some(), lane(&site.cluster, 0).encryption().has_plaintext);
    site.encrypt();
    assert_eq!(shown(site), None);
    site.settle();
    site.running().into_iter().for_each(|at| rotate(&mut site.cluster, at, 1));
    write(site);
    site.cluster.run(is_encrypted);
    assert_eq!(shown(site), None);
    site.assert_serves();
}
