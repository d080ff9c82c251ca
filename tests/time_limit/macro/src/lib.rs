//! The attribute of `rondo-time-limit`.

use proc_macro::{Group, TokenStream, TokenTree};

/// Marks a test, and starts its time limit. An `async` test runs on tokio.
#[proc_macro_attribute]
pub fn test(_: TokenStream, function: TokenStream) -> TokenStream {
    let mut tokens: Vec<TokenTree> = function.into_iter().collect();
    let position = |word: &str| {
        tokens.iter().position(|token| matches!(token, TokenTree::Ident(ident) if ident.to_string() == word))
    };
    let attribute = if position("async").is_some() { "#[::tokio::test]" } else { "#[::core::prelude::v1::test]" };
    let name = tokens[position("fn").expect("a test is a function") + 1].to_string();
    let Some(TokenTree::Group(body)) = tokens.pop() else { panic!("a test has a body") };

    let mut limited =
        parse(&format!("let _time_limit = ::rondo_time_limit::TimeLimit::start(module_path!(), {name:?});"));
    limited.extend(body.stream());
    let mut limited = Group::new(body.delimiter(), limited);
    limited.set_span(body.span());
    tokens.push(limited.into());
    parse(attribute).into_iter().chain(tokens).collect()
}

fn parse(code: &str) -> TokenStream {
    code.parse().expect("the code is valid")
}
