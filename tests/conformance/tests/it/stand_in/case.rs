//! One command line, and what it runs with.

pub struct Case {
    pub group: String,
    /// A line for bash, in which `docker` is the client under test.
    pub line: String,
    /// If true, it runs on a daemon without the fixture, and the objects that it leaves are compared.
    pub writes: bool,
    /// The content of `config.json`.
    pub config: String,
    pub masks_digits: bool,
}

impl Case {
    /// A line that leaves the fixture unchanged.
    pub fn read(line: impl Into<String>) -> Case {
        Case {
            group: "formats".into(),
            line: line.into(),
            writes: false,
            config: String::new(),
            masks_digits: false,
        }
    }

    pub fn config(mut self, config: impl Into<String>) -> Case {
        self.config = config.into();
        self
    }

    /// For output with clocks or measurements.
    pub fn digits(mut self) -> Case {
        self.masks_digits = true;
        self
    }

    /// The text that `SHOAL_CASES` and `differences.txt` select by.
    pub fn title(&self) -> String {
        let title = format!("{}: {} {}", self.group, self.line, self.config);
        title.trim_end().into()
    }
}

/// The lines of a data file in this directory, each with the `[heading]` above it. An indented line continues the previous one.
pub fn sections(file: &str) -> Vec<(String, String)> {
    let text = std::fs::read_to_string(format!("tests/it/stand_in/{file}")).expect(file);
    let (mut heading, mut lines) = (String::new(), Vec::new());
    for line in text.replace("\n  ", " ").lines() {
        match line.chars().next() {
            None | Some('#') => {}
            Some('[') => heading = line.trim_matches(['[', ']']).into(),
            _ => lines.push((heading.clone(), line.into())),
        }
    }
    lines
}
