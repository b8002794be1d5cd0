//! Rights follow effects: no sequence of allowed calls achieves a denied action.
