//! Folds text for searches that ignore case and accents.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Each plain spelling, and the lowercase letters that fold to it: Latin, Greek and Russian letters whose canonical
/// decomposition has accents, and those that people type without their stroke or ligature.
const LETTERS: &str = "\
    a:àáâãäåāăąǎǟǡǻȁȃȧḁạảấầẩẫậắằẳẵặ ae:æǣǽ b:ḃḅḇ c:çćĉċčḉ d:ďḋḍḏḑḓđð \
    e:èéêëēĕėęěȅȇȩḕḗḙḛḝẹẻẽếềểễệ f:ḟ g:ĝğġģǧǵḡ h:ĥȟḣḥḧḩḫẖħ i:ìíîïĩīĭįǐȉȋḭḯỉịı j:ĵǰ \
    k:ķǩḱḳḵ l:ĺļľḷḹḻḽł m:ḿṁṃ n:ñńņňǹṅṇṉṋ o:òóôõöōŏőơǒǫǭȍȏȫȭȯȱṍṏṑṓọỏốồổỗộớờởỡợøǿ oe:œ \
    p:ṕṗ r:ŕŗřȑȓṙṛṝṟ s:śŝşšșṡṣṥṧṩ ss:ß t:ţťțṫṭṯṱẗ th:þ u:ùúûüũūŭůűųưǔǖǘǚǜȕȗṳṵṷṹṻụủứừửữự \
    v:ṽṿ w:ŵẁẃẅẇẉẘ x:ẋẍ y:ýÿŷȳẏẙỳỵỷỹ z:źżžẑẓẕ α:ά ε:έ η:ή ι:ΐίϊ ο:ό σ:ς υ:ΰϋύ ω:ώ е:ё";

static PLAIN: LazyLock<BTreeMap<char, &str>> = LazyLock::new(|| {
    let groups = LETTERS.split(' ').filter_map(|group| group.split_once(':'));
    groups.flat_map(|(plain, letters)| letters.chars().map(move |one| (one, plain))).collect()
});

/// Returns `text` in lowercase and without accents, whether they are composed or combining.
pub(super) fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    for letter in text.chars().flat_map(char::to_lowercase) {
        match letter {
            '\0'..='\x7f' => folded.push(letter),
            '\u{300}'..='\u{36f}' => {}
            _ => match PLAIN.get(&letter) {
                Some(plain) => folded.push_str(plain),
                None => folded.push(letter),
            },
        }
    }
    folded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_and_accents_are_ignored() {
        for (text, folded) in [
            ("Épée of ZOË", "epee of zoe"),
            ("E\u{301}pe\u{301}e", "epee"),
            ("Größe, Łódź, Smørrebrød, Œil", "grosse, lodz, smorrebrod, oeil"),
            ("İstanbul'ı", "istanbul'i"),
            ("Kiếm Đỏ", "kiem do"),
            ("ΞΊΦΟΣ ξίφος Ёж", "ξιφοσ ξιφοσ еж"),
            ("剣 が 검", "剣 が 검"),
        ] {
            assert_eq!(fold(text), folded);
        }
    }
}
