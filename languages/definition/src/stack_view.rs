//! The interface through which patch compilation reads a stored stack. Only point lookups are used,
//! so the cost of a patch does not depend on the stack's size.

use crate::definition::{Fragment, Head, ParameterValues};

/// Read access to individual items of a stored stack, such as a single resource, without loading
/// the whole stack.
pub trait StackView {
    /// Returns the stack-wide metadata from the stack's last compilation
    /// ([`Compiled::head`](crate::Compiled)).
    fn head(&self) -> Head;
    /// Returns the stored environment ([`Compiled::environment`](crate::Compiled)).
    fn environment(&self) -> String;
    /// Returns the stored values of all parameters.
    fn parameters(&self) -> ParameterValues;
    /// Returns the resolved type of a resource, or `None` if it has no definition.
    fn type_of(&self, resource: &str) -> Option<String>;
    /// Returns the stored [`Definition::body`](crate::Definition) of a resource, or `None` if it
    /// has no definition.
    fn body_of(&self, resource: &str) -> Option<Vec<u8>>;
    /// Returns the source of a resource, even if a condition disables the resource.
    fn fragment(&self, resource: &str) -> Option<Fragment>;
    /// Returns the names of the resources whose template source references `parameter`, as recorded
    /// in [`Fragment::parameters`].
    fn users_of_parameter(&self, parameter: &str) -> Vec<String>;
    /// Returns the resources that reference or depend on `resource`.
    fn dependents_of(&self, resource: &str) -> Vec<String>;
    /// Returns the resources that `resource` references or depends on.
    fn dependencies_of(&self, resource: &str) -> Vec<String>;
}
