//! Reads the blocks of a PEM file (RFC 7468). Every block is either read or rejected with its line,
//! since a certificate or revocation list that is skipped changes who may connect.

use rustls::pki_types::CertificateDer;

const BEGIN: &str = "-----BEGIN ";

/// A decoded block.
pub(crate) struct Block {
    /// The line on which the block begins, starting at 1.
    line: usize,
    pub(crate) label: String,
    pub(crate) der: Vec<u8>,
}

/// Decodes all blocks. They may be indented or joined without a line break, and any text may stand
/// between them.
pub(crate) fn read(file: &[u8]) -> Result<Vec<Block>, String> {
    // Tools describe each block in front of it, in whatever encoding the names have.
    let text = String::from_utf8_lossy(base::codec::text::without_mark(file));
    // Programs in C may save the terminator of the string.
    let text = text.trim_end_matches('\0');
    if let Some(at) = text.lines().position(|it| it.contains('\0')) {
        return Err(format!(
            "line {} is not PEM text; save UTF-16 as ASCII, or convert DER with `openssl x509 -in \
             FILE` or `openssl pkey -inform DER`, and PKCS #12 with `openssl pkcs12`",
            at + 1
        ));
    }
    let mut blocks = Vec::new();
    let mut line = 1;
    let mut is_commented_out = false;
    for (number, piece) in text.split(BEGIN).enumerate() {
        // The text before the first block has no end, and any other piece has exactly one.
        let is_block = number > 0;
        if let Some(at) = end_markers(piece).nth(is_block.into()) {
            let line = line + piece.split_at(at).0.matches('\n').count();
            return Err(format!("the PEM block that ends on line {line} has no valid BEGIN line"));
        }
        if is_block {
            // A blank line only has a meaning after headers, which only encrypted keys have.
            let has_headers = piece.contains("Proc-Type:");
            let lines = piece.lines().filter(|it| has_headers || !it.trim().is_empty());
            let block = pem::parse(format!("{BEGIN}{}", Vec::from_iter(lines).join("\n")));
            let block = block.ok().filter(|_| !is_commented_out);
            let block = block.ok_or_else(|| {
                format!("the PEM block on line {line} is damaged, incomplete or commented out")
            })?;
            blocks.push(Block { line, label: block.tag().into(), der: block.into_contents() });
        }
        line += piece.matches('\n').count();
        let indentation = piece.rsplit(['\n', '\r']).next().unwrap_or_default();
        is_commented_out = indentation.trim_start().starts_with(['#', '/', ';']);
    }
    Ok(blocks)
}

/// Returns the positions of the END markers, including those whose dashes an editor has changed.
fn end_markers(text: &str) -> impl Iterator<Item = usize> {
    const DASHES: [char; 6] = ['-', '‐', '‑', '–', '—', '−'];
    text.match_indices("END ").map(|(at, _)| at).filter(|at| {
        let (before, after) = text.split_at(*at);
        let label = after.split(|it| DASHES.contains(&it) || it == '\n').next().unwrap_or_default();
        let is_known =
            ["CERTIFICATE", "CRL", "KEY"].iter().any(|it| label.trim_end().ends_with(it));
        before.ends_with("-----") || before.trim_end_matches(' ').ends_with(DASHES) && is_known
    })
}

/// Returns the certificates in a file, which may also contain keys and revocation lists.
pub(crate) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut all = Vec::new();
    for Block { line, label, der } in read(file)? {
        let tool = match label.as_str() {
            "CERTIFICATE" => {
                all.push(der.into());
                continue;
            }
            // The trust settings in such a block may forbid the use that we would make of it.
            "TRUSTED CERTIFICATE" | "X509 CERTIFICATE" => "openssl x509",
            "PKCS7" | "CMS" => "openssl pkcs7 -print_certs",
            _ => continue,
        };
        return Err(format!(
            "the {label} block on line {line} is not supported; convert it with `{tool}`"
        ));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBA==\n-----END CERTIFICATE-----\n";

    #[test]
    fn every_block_is_read_however_the_files_were_joined() {
        let indented = format!("  {}", BLOCK.replace('\n', "\n  "));
        let windows = format!("\u{feff}{}", BLOCK.replace('\n', "\r\n"));
        let described = format!("subject=CN = é\n\n{BLOCK}");
        let spaced = BLOCK.replace('\n', "\n\n");
        let titled = format!("# --END OF THE ROOTS--\n{BLOCK}");
        let all = [BLOCK, BLOCK.trim_end(), &indented, &windows, &described, &spaced, &titled];
        assert_eq!(certificates(format!("{BLOCK}\0").as_bytes()), certificates(BLOCK.as_bytes()));
        for text in all.iter().flat_map(|first| all.map(|second| format!("{first}{second}"))) {
            assert_eq!(
                certificates(text.as_bytes()),
                Ok(vec![vec![1, 2, 3, 4].into(); 2]),
                "{text}"
            );
        }
    }

    #[test]
    fn a_block_that_cannot_be_used_is_rejected_with_its_line() {
        for (second, place) in [
            (BLOCK.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), "line 5 is not supported"),
            (BLOCK.replace("AQID", "AQ?D"), "line 5 is damaged"),
            (BLOCK.replace("-----END CERTIFICATE-----", ""), "line 5 is damaged"),
            (BLOCK.chars().flat_map(|it| [it, '\0']).collect(), "line 5 is not PEM text"),
            (format!("# {BLOCK}"), "line 5 is damaged"),
            (BLOCK.replace("-----BEGIN", "—BEGIN"), "ends on line 8"),
            (BLOCK.replace("-----", "----"), "ends on line 8"),
            (BLOCK.replace("-----", "—"), "ends on line 8"),
            (BLOCK.replace('-', "−"), "ends on line 8"),
            (BLOCK.replace("-----", "----- "), "ends on line 8"),
        ] {
            let why = certificates(format!("{BLOCK}{second}{BLOCK}").as_bytes()).unwrap_err();
            assert!(why.contains(place), "{second}: {why}");
        }
    }
}
