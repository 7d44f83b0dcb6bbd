//! Images that are private to a stack: its project files, and what its deployers build.

use crate::Dict;
use crate::labels::PRIVATE_TO;

/// No registry can have this name, so no pull sets a tag below it and no image from a registry is hidden by one.
pub const DOMAIN: &str = "stacks.invalid";

/// Of `POST /build`: a deploy builds the image for this service. As a parameter, earlier releases would refuse it to a deployer.
pub const SERVICE_HEADER: &str = "x-shoal-service";

/// The name under which a stack's build stores the image that it calls `name`. Two stacks never get the same one.
pub fn scoped_name(stack: &str, name: &str) -> String {
    let is_word = |word: &str| {
        let is_valid = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        !word.is_empty() && word.bytes().all(is_valid)
    };
    // A stack's name need not be valid in a repository's. Only the encoded form has a dot.
    let scope = match stack.split(['-', '_']).all(is_word) {
        true => format!("{DOMAIN}/{stack}/"),
        false => {
            let digits: Vec<String> = stack.bytes().map(|b| format!("{b:02x}")).collect();
            format!("{DOMAIN}/x.{}/", digits.concat())
        }
    };
    let prefixes = [&scope, "docker.io/", "library/"].into_iter();
    let name = prefixes.fold(name, |name, prefix| name.strip_prefix(prefix).unwrap_or(name));
    match name.split_once('/') {
        Some((host, path)) => format!("{scope}{}/{path}", host.to_ascii_lowercase().replace(':', "-")),
        None => format!("{scope}{name}"),
    }
}

/// The stack to which an image with these labels is private.
pub fn owner(labels: &Dict<String>) -> Option<&str> {
    let stack = labels.get(PRIVATE_TO).map(String::as_str);
    stack.filter(|stack| !stack.is_empty())
}

/// Refuses another stack's image to a task or build of `stack`. Only an admin can create a task of no stack.
pub fn check_private(name: &str, labels: &Dict<String>, stack: Option<&str>) -> Result<(), String> {
    match owner(labels).zip(stack) {
        Some((owner, stack)) if owner != stack => Err(format!(
            "stack {stack} cannot use the image {name}, which is private to another stack"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stack_has_its_own_names() {
        for (stack, name, expected) in [
            ("shop", "app", "shop/app"),
            ("shop", "docker.io/library/app:1", "shop/app:1"),
            (
                "a_b",
                "Reg.example:5000/x/app:V1",
                "a_b/reg.example-5000/x/app:V1",
            ),
            ("shop", "stacks.invalid/shop/app", "shop/app"),
            ("shop", "stacks.invalid/blog/app", "shop/stacks.invalid/blog/app"),
            ("Shop", "app", "x.53686f70/app"),
            ("x.53", "app", "x.782e3533/app"),
            ("a-", "app", "x.612d/app"),
        ] {
            assert_eq!(scoped_name(stack, name), format!("{DOMAIN}/{expected}"));
        }
    }

    #[test]
    fn only_its_stack_uses_a_private_image() {
        let private = Dict::from_iter([(PRIVATE_TO, "a".to_owned())]);
        assert!(check_private("x", &private, Some("a")).is_ok());
        assert!(check_private("x", &private, None).is_ok());
        assert!(check_private("x", &private, Some("a_b")).is_err());
        assert!(check_private("x", &Dict::nil(), Some("a_b")).is_ok());
    }
}
