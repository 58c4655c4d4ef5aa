//! Chained setters for the settings types.

/// Adds a method for each field that sets the field and returns the settings, so that settings can be written
/// as one expression. A field marked `some` is an `Option`, and its method takes the value itself. A field
/// marked `text` also takes a `&str`.
macro_rules! setters {
    ($type:ident { $($rest:tt)* }) => {
        impl $type {
            $crate::setters::setters!(@fields $($rest)*);
        }
    };
    (@fields) => {};
    (@fields some text $field:ident, $($rest:tt)*) => {
        #[doc = concat!("Sets the field `", stringify!($field), "`.")]
        #[must_use]
        pub fn $field(mut self, value: impl Into<String>) -> Self {
            self.$field = Some(value.into());
            self
        }
        $crate::setters::setters!(@fields $($rest)*);
    };
    (@fields text $field:ident, $($rest:tt)*) => {
        #[doc = concat!("Sets the field `", stringify!($field), "`.")]
        #[must_use]
        pub fn $field(mut self, value: impl Into<String>) -> Self {
            self.$field = value.into();
            self
        }
        $crate::setters::setters!(@fields $($rest)*);
    };
    (@fields some $field:ident: $value:ty, $($rest:tt)*) => {
        #[doc = concat!("Sets the field `", stringify!($field), "`.")]
        #[must_use]
        pub fn $field(mut self, value: $value) -> Self {
            self.$field = Some(value);
            self
        }
        $crate::setters::setters!(@fields $($rest)*);
    };
    (@fields $field:ident: $value:ty, $($rest:tt)*) => {
        #[doc = concat!("Sets the field `", stringify!($field), "`.")]
        #[must_use]
        pub fn $field(mut self, value: $value) -> Self {
            self.$field = value;
            self
        }
        $crate::setters::setters!(@fields $($rest)*);
    };
}

pub(crate) use setters;
