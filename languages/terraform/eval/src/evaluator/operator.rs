//! Unary and binary operators.

use anneal_budget as budget;
use anneal_tf_syntax::{BinaryOp, Expr, Span, UnaryOp};
use anneal_tf_value::ops::{self, Arithmetic, Comparison};
use anneal_tf_value::{Error, Type, Value, convert};

use super::{Evaluation, Evaluator, Isolated};

enum Operation {
    /// `&&` or `||`. `decisive` is the operand value that short-circuits the operator: `false` for
    /// `&&`, and `true` for `||`.
    Logical {
        decisive: bool,
    },
    Equality {
        negated: bool,
    },
    Comparison(Comparison),
    Arithmetic(Arithmetic),
}

impl From<BinaryOp> for Operation {
    fn from(operator: BinaryOp) -> Self {
        match operator {
            BinaryOp::Or => Self::Logical { decisive: true },
            BinaryOp::And => Self::Logical { decisive: false },
            BinaryOp::Equal => Self::Equality { negated: false },
            BinaryOp::NotEqual => Self::Equality { negated: true },
            BinaryOp::Less => Self::Comparison(Comparison::Less),
            BinaryOp::LessOrEqual => Self::Comparison(Comparison::LessOrEqual),
            BinaryOp::Greater => Self::Comparison(Comparison::Greater),
            BinaryOp::GreaterOrEqual => Self::Comparison(Comparison::GreaterOrEqual),
            BinaryOp::Add => Self::Arithmetic(Arithmetic::Add),
            BinaryOp::Subtract => Self::Arithmetic(Arithmetic::Subtract),
            BinaryOp::Multiply => Self::Arithmetic(Arithmetic::Multiply),
            BinaryOp::Divide => Self::Arithmetic(Arithmetic::Divide),
            BinaryOp::Modulo => Self::Arithmetic(Arithmetic::Modulo),
        }
    }
}

impl Evaluator<'_> {
    pub(super) fn unary(&mut self, operator: UnaryOp, operand: &Expr) -> Evaluation {
        let value = self.checked(operand)?;
        let (ty, result) = match operator {
            UnaryOp::Negate => (Type::Number, value.as_ref().map(ops::negate)),
            UnaryOp::Not => (Type::Bool, value.as_ref().map(ops::not)),
        };
        Ok(self.outcome(result, ty, operator.symbol(), operand.span()))
    }

    pub(super) fn binary(
        &mut self,
        operator: BinaryOp,
        [left, right]: [&Expr; 2],
        span: &Span,
    ) -> Evaluation {
        let operands = [self.isolated(left)?, self.isolated(right)?];
        self.operate(operator, operands, span)
    }

    fn operate(&mut self, operator: BinaryOp, operands: [Isolated; 2], span: &Span) -> Evaluation {
        let [left, right] = [&operands[0].value, &operands[1].value];
        let (ty, result) = match operator.into() {
            Operation::Logical { decisive } => {
                return Ok(self.logical(decisive, operands, operator.symbol(), span));
            }
            Operation::Equality { negated } => {
                budget::spend(left.size().min(right.size()))?;
                self.add_work(left);
                let equal = left.equals(right).refine_not_null();
                let result = equal.as_bool().map(|known| Value::bool(known != negated));
                let marks = equal.marks();
                (Type::Bool, Ok(result.unwrap_or(equal).with_marks(marks)))
            }
            Operation::Comparison(kind) => (Type::Bool, ops::compare(kind, left, right)),
            Operation::Arithmetic(kind) => (Type::Number, ops::arithmetic(kind, left, right)),
        };
        let [left, right] = operands;
        let error = left.error.or(right.error);
        if error.is_none() {
            return Ok(self.outcome(Some(result), ty, operator.symbol(), span));
        }
        self.report(error);
        Ok(match result {
            Ok(_) => Value::unknown(ty).with_marks(left.value.marks() | right.value.marks()),
            Err(_) => Value::unknown(ty),
        })
    }

    /// Returns the value that the operator `symbol` produced, or records its error and returns a
    /// placeholder. `result` is `None` if an operand has failed, in which case no second error is
    /// recorded.
    fn outcome(
        &mut self,
        result: Option<Result<Value, Error>>,
        ty: Type,
        symbol: &str,
        span: &Span,
    ) -> Value {
        match result {
            Some(Ok(value)) => return value,
            Some(Err(error)) => drop(self.fail(span, format!("cannot apply `{symbol}`: {error}"))),
            None => {}
        }
        Value::unknown(ty)
    }

    /// Applies `&&` or `||`. If an operand alone determines the result, as in `false && x`, an
    /// evaluation error in the other operand is ignored. An operand that cannot be converted to a
    /// bool is always an error.
    fn logical(
        &mut self,
        decisive: bool,
        [left, right]: [Isolated; 2],
        symbol: &str,
        span: &Span,
    ) -> Value {
        let marks = left.value.marks() | right.value.marks();
        let values = match [&left, &right].map(|operand| convert(&operand.value, &Type::Bool)) {
            [Ok(left), Ok(right)] => [left, right],
            [Err(error), _] | [_, Err(error)] => {
                return self.outcome(Some(Err(error)), Type::Bool, symbol, span);
            }
        };
        // For short-circuiting, null counts as false: `null && x` is false. If both operands are
        // known and neither short-circuits, as in `null || false`, a null operand is an error.
        let truth = |value: &Value| value.is_known().then(|| value.as_bool() == Some(true));
        let unknown = || Value::unknown_not_null(Type::Bool);
        let (value, error) = match values.each_ref().map(truth) {
            [Some(truth), _] if truth == decisive => (Value::bool(decisive), left.error),
            [_, Some(truth)] if truth == decisive => (Value::bool(decisive), right.error),
            [None, None] if left.error.is_some() => (Value::unknown(Type::Bool), left.error),
            [None, _] => (unknown(), left.error),
            [_, None] => (unknown(), right.error),
            _ if values.iter().any(Value::is_null) => {
                let error = Error::new("an operand is null");
                return self.outcome(Some(Err(error)), Type::Bool, symbol, span);
            }
            _ => (Value::bool(!decisive), left.error.or(right.error)),
        };
        self.report(error);
        value.with_marks(marks)
    }
}
