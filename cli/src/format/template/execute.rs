//! Executes a parsed template. gotmpl's own executor has no structs, methods or typed nil values.

use super::parsed::{Dialect, Template};
use super::types::Type;
use super::value::Value;
use super::{functions, methods, print};
use anyhow::{Context, Result, anyhow, bail, ensure};
use gotmpl::parse::{BranchNode, Expr, ListNode, Node, Number, PipeNode, SmolStr, TemplateNode};

const DEPTH_MAX: usize = 200;
const BLOCKS_MAX: usize = 10_000_000;
const OUTPUT_BYTES_MAX: usize = 256 << 20;

#[derive(PartialEq)]
enum Flow {
    Next,
    Break,
    Continue,
}

struct Execution<'a> {
    template: &'a Template,
    dialect: Dialect,
    is_header: bool,
    /// The innermost is last.
    variables: Vec<(&'a str, Value)>,
    depth: usize,
    blocks: usize,
    output: String,
}

/// Returns the output up to the end or the error.
pub fn execute(template: &Template, data: &Value) -> (String, Result<()>) {
    let mut execution = Execution {
        template,
        dialect: template.dialect,
        is_header: data.kind == Type::Header,
        variables: vec![("$", data.clone())],
        depth: 0,
        blocks: 0,
        output: String::new(),
    };
    let result = execution.run_block(&template.root, data).and_then(|flow| {
        ensure!(flow == Flow::Next, "break or continue outside of range");
        Ok(())
    });
    (execution.output, result)
}

impl<'a> Execution<'a> {
    fn run_block(&mut self, block: &'a ListNode, dot: &Value) -> Result<Flow> {
        self.depth += 1;
        self.blocks += 1;
        ensure!(self.depth <= DEPTH_MAX, "more than {DEPTH_MAX} nested blocks");
        ensure!(self.blocks <= BLOCKS_MAX, "more than {BLOCKS_MAX} iterations");
        ensure!(
            self.output.len() <= OUTPUT_BYTES_MAX,
            "more than {OUTPUT_BYTES_MAX} bytes of output"
        );
        let mut flow = Flow::Next;
        for node in &block.nodes {
            flow = self.run_node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.depth -= 1;
        Ok(flow)
    }

    fn run_node(&mut self, node: &'a Node, dot: &Value) -> Result<Flow> {
        let scope = self.variables.len();
        let flow = match node {
            Node::Text(text) => {
                self.output += &text.text;
                Flow::Next
            }
            Node::Action(action) => {
                let value = self.evaluate_and_bind(&action.pipe, dot)?;
                if action.pipe.decl.is_empty() {
                    self.output += &print::action(&value, self.dialect)?;
                }
                // Its variable lasts until the end of the enclosing block.
                return Ok(Flow::Next);
            }
            Node::If(branch) | Node::With(branch) => {
                let value = self.evaluate_and_bind(&branch.pipe, dot)?;
                match (value.is_true(self.dialect), node) {
                    (true, Node::With(_)) => self.run_block(&branch.body, &value)?,
                    (true, _) => self.run_block(&branch.body, dot)?,
                    (false, _) => self.run_else(branch, dot)?,
                }
            }
            Node::Range(branch) => self.run_range(branch, dot)?,
            Node::Template(call) => self.run_defined(call, dot)?,
            Node::List(block) => self.run_block(block, dot)?,
            Node::Define(_) => Flow::Next,
            Node::Break(_) => Flow::Break,
            Node::Continue(_) => Flow::Continue,
        };
        self.variables.truncate(scope);
        Ok(flow)
    }

    fn run_else(&mut self, branch: &'a BranchNode, dot: &Value) -> Result<Flow> {
        branch
            .else_body
            .as_ref()
            .map_or(Ok(Flow::Next), |block| self.run_block(block, dot))
    }

    fn run_range(&mut self, branch: &'a BranchNode, dot: &Value) -> Result<Flow> {
        let value = self.evaluate(&branch.pipe, dot)?;
        let up_to = |end: i64| (0..end).map(|number| Value::new(Type::Int, number));
        let entries: Box<dyn Iterator<Item = (Value, Value)>> =
            match (value.entries(), value.items(), value.json.as_i64()) {
                (Some(entries), ..) => Box::new(entries.into_iter()),
                (_, Some(items), _) => Box::new(up_to(i64::MAX).zip(items)),
                (.., Some(count)) => Box::new(up_to(count).zip(up_to(count))),
                _ if value.json.is_null() => Box::new(std::iter::empty()),
                _ => bail!("range can't iterate over {}", value.type_name()),
            };
        let mut entries = entries.peekable();
        if entries.peek().is_none() {
            return self.run_else(branch, dot);
        }
        let scope = self.variables.len();
        for (key, item) in entries {
            self.bind(&branch.pipe, &[&key, &item])?;
            if self.run_block(&branch.body, &item)? == Flow::Break {
                break;
            }
            self.variables.truncate(scope);
        }
        Ok(Flow::Next)
    }

    fn run_defined(&mut self, call: &'a TemplateNode, dot: &Value) -> Result<Flow> {
        let defined = self
            .template
            .defined
            .iter()
            .rfind(|defined| defined.name == call.name);
        let defined = defined.with_context(|| format!("template {:?} not defined", call.name))?;
        let dot = match (&call.pipe, self.dialect) {
            (Some(pipe), _) => self.evaluate(pipe, dot)?,
            (None, Dialect::Docker) => Value::nil().with_type(Type::Missing),
            (None, Dialect::Shoal) => dot.clone(),
        };
        let outer = std::mem::replace(&mut self.variables, vec![("$", dot.clone())]);
        let flow = self.run_block(&defined.body, &dot);
        self.variables = outer;
        flow
    }

    /// Sets the pipeline's variables to the last of `values`.
    fn bind(&mut self, pipe: &'a PipeNode, values: &[&Value]) -> Result<()> {
        for (name, value) in pipe.decl.iter().rev().zip(values.iter().rev()) {
            match pipe.is_assign {
                true => *self.variable(name)? = Value::clone(value),
                false => self.variables.push((name.as_str(), Value::clone(value))),
            }
        }
        Ok(())
    }

    fn variable(&mut self, name: &str) -> Result<&mut Value> {
        let found = self.variables.iter_mut().rfind(|variable| variable.0 == name);
        found
            .map(|variable| &mut variable.1)
            .with_context(|| format!("undefined variable {name}"))
    }

    fn evaluate_and_bind(&mut self, pipe: &'a PipeNode, dot: &Value) -> Result<Value> {
        let value = self.evaluate(pipe, dot)?;
        self.bind(pipe, &[&value])?;
        Ok(value)
    }

    fn evaluate(&mut self, pipe: &PipeNode, dot: &Value) -> Result<Value> {
        let mut piped = None;
        for command in &pipe.commands {
            let (head, operands) = command.args.split_first().context("empty command")?;
            ensure!(!matches!(head, Expr::Nil(_)), "nil is not a command");
            piped = Some(self.run_command(head, operands, piped, dot)?);
        }
        piped.context("empty pipeline")
    }

    fn run_command(
        &mut self,
        head: &Expr,
        operands: &[Expr],
        piped: Option<Value>,
        dot: &Value,
    ) -> Result<Value> {
        // `or` returns its first true operand and `and` its first false one.
        let stops_at = match head {
            Expr::Identifier(_, name) if name == "and" || name == "or" => Some(name == "or"),
            _ => None,
        };
        let mut args = Vec::new();
        for operand in operands {
            let value = self.run_command(operand, &[], None, dot)?;
            if stops_at == Some(value.is_true(self.dialect)) {
                return Ok(value);
            }
            args.push(value);
        }
        args.extend(piped);
        let (receiver, names): (Value, &[SmolStr]) = match head {
            _ if stops_at.is_some() => return args.pop().context("`and` and `or` need an argument"),
            Expr::Identifier(_, name) => return self.call_function(name, &args),
            Expr::Field(_, names) => (dot.clone(), names),
            Expr::Variable(_, name, names) => (self.variable(name)?.clone(), names),
            Expr::Chain(_, inner, names) => (self.run_command(inner, &[], None, dot)?, names),
            Expr::Pipe(_, pipe) => (self.evaluate(pipe, dot)?, &[]),
            Expr::Dot(_) => (dot.clone(), &[]),
            Expr::String(_, text) => (Value::text(&**text), &[]),
            Expr::Number(_, Number::Int(number)) => (Value::new(Type::Int, *number), &[]),
            Expr::Number(_, Number::Uint(number)) => (Value::new(Type::Int, *number), &[]),
            Expr::Number(_, Number::Float(number)) => (Value::new(Type::Float, *number), &[]),
            Expr::Bool(_, truth) => (Value::new(Type::Bool, *truth), &[]),
            Expr::Nil(_) => (Value::nil(), &[]),
        };
        let Some((last, path)) = names.split_last() else {
            ensure!(args.is_empty(), "can't give argument to non-function");
            return Ok(receiver);
        };
        let receiver = path
            .iter()
            .try_fold(receiver, |value, name| self.select(&value, name, &[]))?;
        self.select(&receiver, last, &args)
    }

    fn call_function(&self, name: &str, args: &[Value]) -> Result<Value> {
        let is_skipped =
            self.is_header && self.dialect == Dialect::Docker && functions::SKIPPED_IN_HEADER.contains(&name);
        match args.first() {
            Some(title) if is_skipped => title.as_text().map(Value::text),
            _ => functions::call(name, args, self.dialect)
                .map_err(|error| anyhow!("error calling {name}: {error}")),
        }
    }

    /// Calls a method, or reads a field.
    fn select(&self, value: &Value, name: &str, args: &[Value]) -> Result<Value> {
        if let Some(result) = methods::call(value, name, args) {
            return Ok(result);
        }
        ensure!(
            args.is_empty(),
            "{name} is not a method that takes these arguments"
        );
        value.field(name, self.dialect)
    }
}
