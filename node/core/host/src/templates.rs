//! Runs users' Go templates within bounds on stack, time and memory.
//!
//! `gotmpl` bounds nesting and loop iterations. It does not bound `else if` chains, which its parser follows by recursion,
//! templates that call each other, or strings that functions build without printing them.

use gotmpl::parse::{Expr, ListNode, Node, PipeNode};
use gotmpl::{Template, TemplateError, Value};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

type Result<T> = std::result::Result<T, TemplateError>;

const ELSE_IFS_MAX: usize = 256;
/// Of blocks and template calls; the same as in `gotmpl`.
const DEPTH_MAX: usize = 200;
/// Actions and arguments in one pass through a template.
const STEPS_MAX: usize = 100_000;
const ITERATIONS_MAX: usize = 10_000;
/// Steps times iterations.
const LOOP_STEPS_MAX: usize = 4_000_000;
const OUTPUT_BYTES_MAX: usize = 4 << 20;
const BUDGET: usize = 16 << 20;
/// What a call of a function costs besides its result.
const CALL_COST: usize = 256;
/// The built-in functions that return more than they are given.
const STRING_BUILDERS: [&str; 6] = ["print", "println", "printf", "html", "js", "urlquery"];

/// What a group of templates may use together: one unit for each step and each byte produced.
#[derive(Clone)]
pub struct Budget(Arc<AtomicUsize>);

impl Default for Budget {
    fn default() -> Self {
        Self::new(BUDGET)
    }
}

impl Budget {
    pub fn new(units: usize) -> Self {
        Self(Arc::new(AtomicUsize::new(units)))
    }

    /// Parses `text` into `template` and executes it.
    pub fn expand(&self, mut template: Template, text: &str, data: &Value) -> Result<String> {
        if else_ifs(text) > ELSE_IFS_MAX {
            return exceeded(format!("more than {ELSE_IFS_MAX} \"else if\" actions"));
        }
        for name in STRING_BUILDERS.into_iter().filter(|name| text.contains(name)) {
            template = template.func(name, self.metered(move |args| call_builtin(name, args)));
        }
        let template = template.parse(text)?;
        let mut cost = Cost {
            template: &template,
            steps: 1,
            loops: false,
        };
        cost.add_call(template.name(), 0)?;
        let passes = match cost.loops {
            true => (LOOP_STEPS_MAX.min(self.left() / 2) / cost.steps).clamp(1, ITERATIONS_MAX),
            false => 1,
        };
        self.spend(cost.steps * passes)?;
        let mut output = Output {
            text: String::new(),
            bytes_max: OUTPUT_BYTES_MAX.min(self.left()),
            full: false,
        };
        let done = template
            .max_range_iters(passes as u64)
            .execute_fmt(&mut output, data);
        if output.full {
            return exceeded(format!("more than {} bytes of output", output.bytes_max));
        }
        done?;
        self.spend(output.text.len())?;
        Ok(output.text)
    }

    /// Wraps a function that builds a string, so that the budget pays for it.
    pub fn metered<F>(&self, function: F) -> impl Fn(&[Value]) -> Result<Value> + Send + Sync + use<F>
    where
        F: Fn(&[Value]) -> Result<Value> + Send + Sync,
    {
        let budget = self.clone();
        move |args: &[Value]| {
            // The estimate is generous. It only keeps a single call from allocating far more than the budget.
            if largest_result(args) / 4 > budget.left() {
                return exceeded("a function whose result may be too large".into());
            }
            let result = function(args)?;
            budget.spend(CALL_COST + size(&result))?;
            Ok(result)
        }
    }

    fn left(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn spend(&self, units: usize) -> Result<()> {
        let Some(left) = self.left().checked_sub(units) else {
            return exceeded("too many steps or too much text".into());
        };
        self.0.store(left, Ordering::Relaxed);
        Ok(())
    }
}

fn exceeded<T>(what: String) -> Result<T> {
    Err(TemplateError::Exec(format!(
        "the template exceeds a limit: {what}"
    )))
}

/// Counts `{{else if` and `{{else with`.
fn else_ifs(text: &str) -> usize {
    let actions = text.split("{{").skip(1);
    let rests = actions.filter_map(|action| {
        action
            .trim_start_matches(['{', '-'])
            .trim_start()
            .strip_prefix("else")
    });
    rests
        .filter(|rest| rest.trim_start().starts_with(['i', 'w']))
        .count()
}

/// `gotmpl` does not export its functions, so a template of one action calls them.
fn call_builtin(name: &str, args: &[Value]) -> Result<Value> {
    let operands: String = (0..args.len()).map(|at| format!(" (index . {at})")).collect();
    let text = gotmpl::execute(&format!("{{{{{name}{operands}}}}}"), &Value::List(args.into()))?;
    Ok(text.into())
}

fn size(value: &Value) -> usize {
    value.as_str().map_or_else(|| value.to_string().len(), str::len)
}

/// An upper bound: each argument and each `%` yields the largest argument, escaped and padded.
fn largest_result(args: &[Value]) -> usize {
    const ESCAPED: usize = 6;
    const WIDTH_MAX: usize = u16::MAX as usize;
    let format = args.first().and_then(Value::as_str).unwrap_or_default();
    let verbs = format.matches('%').count();
    let numbers = format
        .split(|c: char| !c.is_ascii_digit())
        .filter(|digits| !digits.is_empty());
    let width = match format.contains('*') {
        true => WIDTH_MAX,
        false => numbers
            .map(|digits| digits.parse().unwrap_or(WIDTH_MAX))
            .max()
            .unwrap_or(0),
    };
    let largest = args.iter().map(size).max().unwrap_or(0);
    let padding = verbs.saturating_mul(width.min(WIDTH_MAX));
    (verbs + args.len())
        .saturating_mul(largest * ESCAPED)
        .saturating_add(padding)
}

/// The steps of one pass through a template and all that it calls.
struct Cost<'a> {
    template: &'a Template,
    steps: usize,
    loops: bool,
}

impl Cost<'_> {
    fn add_call(&mut self, name: &str, depth: usize) -> Result<()> {
        let template = self.template;
        template
            .lookup(name)
            .map_or(Ok(()), |body| self.add_list(body, depth))
    }

    fn add_list(&mut self, list: &ListNode, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return exceeded(format!("blocks and calls nested more than {DEPTH_MAX} deep"));
        }
        for node in &list.nodes {
            self.steps += 1;
            match node {
                Node::List(list) => self.add_list(list, depth + 1)?,
                Node::Action(action) => self.steps += pipe_steps(&action.pipe),
                Node::If(branch) | Node::With(branch) | Node::Range(branch) => {
                    self.loops |= matches!(node, Node::Range(_));
                    self.steps += pipe_steps(&branch.pipe);
                    for body in std::iter::once(&branch.body).chain(&branch.else_body) {
                        self.add_list(body, depth + 1)?;
                    }
                }
                Node::Template(call) => {
                    self.steps += call.pipe.as_ref().map_or(0, pipe_steps);
                    self.add_call(&call.name, depth + 1)?;
                }
                _ => {}
            }
            if self.steps > STEPS_MAX {
                return exceeded(format!("more than {STEPS_MAX} steps"));
            }
        }
        Ok(())
    }
}

fn pipe_steps(pipe: &PipeNode) -> usize {
    fn steps(expression: &Expr) -> usize {
        match expression {
            Expr::Pipe(_, pipe) => 1 + pipe_steps(pipe),
            Expr::Chain(_, inner, _) => 1 + steps(inner),
            _ => 1,
        }
    }
    pipe.commands
        .iter()
        .flat_map(|command| &command.args)
        .map(steps)
        .sum()
}

struct Output {
    text: String,
    bytes_max: usize,
    full: bool,
}

impl std::fmt::Write for Output {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.full |= self.text.len() + text.len() > self.bytes_max;
        match self.full {
            true => Err(std::fmt::Error),
            false => self.text.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> Result<String> {
        Budget::default().expand(Template::new("t"), text, &Value::Nil)
    }

    #[test]
    fn metered_functions_return_what_the_builtins_do() {
        let text = r#"{{printf "%03d %q %v" 7 "a" nil}} {{print 1 2 "x"}} {{"a b" | urlquery}}{{println}}"#;
        assert_eq!(expand(text).unwrap(), gotmpl::execute(text, &Value::Nil).unwrap());
        let text = r#"{{define "a"}}<{{.}}>{{end}}{{range 2}}{{template "a" .}}{{end}}"#;
        assert_eq!(expand(text).unwrap(), "<0><1>");
    }

    #[test]
    fn templates_that_explode_are_refused() {
        let chain = |count: usize| format!("{{{{if 0}}}}{}{{{{end}}}}", "{{- else  if 0}}".repeat(count));
        let call_twice = |n: usize| {
            format!(
                r#"{{{{define "{n}"}}}}{{{{template "{0}"}}}}{{{{template "{0}"}}}}{{{{end}}}}"#,
                n + 1
            )
        };
        for text in [
            chain(100_000),
            chain(ELSE_IFS_MAX),
            "{{if 1}}".repeat(100_000),
            format!("{{{{{}}}}}", "(".repeat(100_000)),
            (0..60).map(call_twice).collect::<String>() + r#"{{define "60"}}{{end}}{{template "0"}}"#,
            r#"{{define "a"}}{{template "a"}}{{end}}{{template "a"}}"#.into(),
            r#"{{$x := "x"}}{{range 64}}{{$x = print $x $x}}{{end}}"#.into(),
            format!(r#"{{{{$x := printf "{}" 1}}}}"#, "%65535[1]d".repeat(100_000)),
            "{{range 9000}}{{range 9000}}{{end}}{{end}}".into(),
        ] {
            assert!(expand(&text).is_err(), "{text:.80}");
        }
        assert!(expand(&chain(150)).is_ok());
    }

    #[test]
    fn templates_share_their_budget() {
        let budget = Budget::new(1_000);
        let expand = || budget.expand(Template::new("t"), r#"{{printf "%300s" ""}}"#, &Value::Nil);
        assert!(expand().is_ok() && expand().is_err());
    }
}
