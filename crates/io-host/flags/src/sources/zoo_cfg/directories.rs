//! Chooses the directories that `dataDir` and `dataLogDir` refer to.
//!
//! ZooKeeper reads its file as ISO 8859-1, so `données` in UTF-8 names the directory `donnÃ©es`.
//! Release 0.3 read it as UTF-8, and so does a person. Data may therefore be in either place.

use data_dir::zookeeper::Directories;
use std::path::PathBuf;
use treatment::Notices;

const HINT: &str = r"write each such character as an escape sequence, like \u00e9 for é";

/// Returns the directories to use, given the paths as ZooKeeper reads them.
pub(super) fn choose(paths: [String; 2], notices: &mut Notices) -> Result<[PathBuf; 2], String> {
    let as_utf8 = paths.each_ref().map(|it| PathBuf::from(read_as_utf8(it)));
    let own = paths.map(PathBuf::from);
    if own == as_utf8 {
        return Ok(own);
    }
    let has_member = |[dir, _]: &[PathBuf; 2]| data_dir::has_node(&dir.join("trimaran"));
    let has_data = |it| Directories::below(it).has_data().map_err(|why| why.to_string());
    let [directory, other] = [&own, &as_utf8].map(|it| Directories::below(it).names());
    let is_ambiguous = match has_member(&as_utf8) {
        true => has_member(&own) && own[0] != as_utf8[0],
        false => !has_member(&own) && !has_data(&own)? && has_data(&as_utf8)?,
    };
    if is_ambiguous {
        return Err(format!(
            "dataDir or dataLogDir is not ASCII, so ZooKeeper would use {directory}, but there is \
             data beside {other}; {HINT}"
        ));
    }
    if has_member(&as_utf8) {
        let why = format!(
            "the path is not ASCII; this member keeps its data beside {other}, although ZooKeeper \
             would use {directory}"
        );
        notices.warn("dataDir", &why, HINT);
        return Ok(as_utf8);
    }
    // A path that is written with escape sequences is not valid UTF-8 once they are decoded.
    if !other.contains(char::REPLACEMENT_CHARACTER) {
        let why =
            format!("as in ZooKeeper, the path is read as ISO 8859-1, which gives {directory}");
        notices.warn("dataDir", &why, HINT);
    }
    Ok(own)
}

fn read_as_utf8(path: &str) -> String {
    let bytes = path.chars().flat_map(|it| match u8::try_from(it) {
        Ok(byte) => vec![byte],
        Err(_) => it.to_string().into_bytes(),
    });
    String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned()
}
