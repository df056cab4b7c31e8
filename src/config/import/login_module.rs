//! The login module in `sasl.jaas.config`.

use std::collections::BTreeMap;

const KNOWN_CLASSES: [&str; 4] = [
    "PlainLoginModule",
    "ScramLoginModule",
    "OAuthBearerLoginModule",
    "Krb5LoginModule",
];

/// The options that an error may name. Any other word can be a part of a password.
const NAMED_OPTIONS: [&str; 7] = [
    "username",
    "password",
    "clientId",
    "clientSecret",
    "scope",
    "principal",
    "keyTab",
];

/// The options of a login module, by their names.
pub(super) type LoginOptions = BTreeMap<String, String>;

enum Token {
    Word(String),
    Equals,
    Semicolon,
    /// Kafka would not read this text as written.
    Invalid,
}

/// Reads text such as `PlainLoginModule required username="tanist" password="secret";`.
///
/// Refuses any text that it does not understand completely, because that text can be a part of a
/// password. For the same reason, an error names only the last known option, and quotes nothing
/// else.
pub(super) fn parse(text: &str) -> Result<LoginOptions, String> {
    let invalid = |place: &str| {
        format!(
            "sasl.jaas.config is not valid after \"{place}\": write CLASS required \
             username=\"USER\" password=\"PASSWORD\"; with quotation marks around each value"
        )
    };
    let mut tokens = tokens(text).into_iter();
    let Some(Token::Word(class)) = tokens.next() else {
        return Err(invalid("="));
    };

    check_class(&class)?;
    let Some(Token::Word(_required)) = tokens.next() else {
        return Err(invalid("CLASS"));
    };

    let mut place = "required";
    let mut options = BTreeMap::new();
    loop {
        match tokens.next() {
            Some(Token::Word(name)) => {
                place = NAMED_OPTIONS
                    .into_iter()
                    .find(|known| *known == name)
                    .unwrap_or(place);
                let (Some(Token::Equals), Some(Token::Word(value))) =
                    (tokens.next(), tokens.next())
                else {
                    return Err(invalid(place));
                };

                options.insert(name, value);
            }
            Some(Token::Semicolon) => {
                return if tokens.next().is_none() {
                    Ok(options)
                } else {
                    Err(invalid(place))
                };
            }
            None | Some(Token::Equals | Token::Invalid) => return Err(invalid(place)),
        }
    }
}

fn check_class(class: &str) -> Result<(), String> {
    let name = class.rsplit('.').next().unwrap_or_default();
    if KNOWN_CLASSES.contains(&name) {
        return Ok(());
    }

    let name = if name.ends_with("LoginModule") {
        name
    } else {
        "a class"
    };
    Err(format!(
        "sasl.jaas.config uses {name}, which Tanist does not support: use one of {}",
        KNOWN_CLASSES.join(", ")
    ))
}

/// Splits the text as Kafka does, up to the first invalid token.
fn tokens(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        tokens.push(match letter {
            '=' => Token::Equals,
            ';' => Token::Semicolon,
            '"' | '\'' => quoted(letter, &mut letters).map_or(Token::Invalid, Token::Word),
            '/' => {
                skip_comment(&mut letters);
                continue;
            }
            _ if letter.is_whitespace() => continue,
            _ => {
                let mut word = String::from(letter);
                let in_word = |next: &char| !next.is_whitespace() && !"=;\"'/".contains(*next);
                while let Some(next) = letters.next_if(in_word) {
                    word.push(next);
                }
                Token::Word(word)
            }
        });

        if let Some(Token::Invalid) = tokens.last() {
            break;
        }
    }

    tokens
}

/// Skips the rest of a comment. For Kafka, any slash begins one.
fn skip_comment(letters: &mut impl Iterator<Item = char>) {
    let mut comment = String::new();
    for letter in letters {
        comment.push(letter);
        let has_ended = match comment.strip_prefix('*') {
            Some(block) => block.ends_with("*/"),
            None => letter == '\n',
        };
        if has_ended {
            return;
        }
    }
}

/// Returns the text up to the closing quote.
fn quoted(quote: char, letters: &mut impl Iterator<Item = char>) -> Option<String> {
    let mut word = String::new();
    loop {
        match letters.next()? {
            '\\' => word.push(match letters.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                // Java reads these as control characters, which no password contains on purpose.
                'a' | 'b' | 'f' | 'v' | '0'..='7' => return None,
                other => other,
            }),
            letter if letter == quote => return Some(word),
            letter => word.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_options_can_contain_any_character() {
        let module = parse(
            r#"a.PlainLoginModule required /* a/b */ username=tanist password="a\"b;c=d\\ /'";"#,
        );
        let options = module.unwrap();
        assert_eq!(
            (options["username"].as_str(), options["password"].as_str()),
            ("tanist", r#"a"b;c=d\ /'"#)
        );
    }

    #[test]
    fn value_that_would_be_cut_is_refused_without_showing_it() {
        for value in [
            "se;cret;",
            "se cret;",
            "se/cret;",
            "se'cret';",
            "se=cret;",
            "\"se\"cret\";",
            "\"secret;",
            "\"se\\123cret\";",
            "secret",
            "secret; b.PlainLoginModule required;",
        ] {
            let text = format!("a.PlainLoginModule required username=\"tanist\" password={value}");
            let error = parse(&text).err().unwrap_or_default();
            assert!(error.contains("after \"password\""), "{value}: {error}");
            assert!(!error.contains("cret"), "{value}: {error}");
        }
    }
}
