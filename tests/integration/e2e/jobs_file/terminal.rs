//! Runs a command on a pseudo-terminal, and answers its questions.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Stdio};

use aedile_tests_support::binary;

use super::Project;

const QUESTION: &str = "[y/N]";

pub(super) struct Terminal {
    child: Child,
    screen: BufReader<ChildStdout>,
}

impl Terminal {
    /// Starts `aedile`. `rest` is the end of a shell command.
    pub(super) fn start(project: &Project, rest: &str) -> Self {
        let (program, config) = (binary::path().display(), project.site.config_flag());
        let line = format!("exec {program} {rest} {config}");
        let mut child = binary::unconfigured("timeout")
            .args(["5m", "script", "--quiet", "--return", "--command"])
            .args([&line, "/dev/null"])
            .env("TERM", "dumb")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let screen = BufReader::new(child.stdout.take().unwrap());
        Self { child, screen }
    }

    /// The output up to the question, or up to the end.
    fn read(&mut self) -> String {
        let mut shown = String::new();
        while !shown.contains(QUESTION) && self.screen.read_line(&mut shown).unwrap() > 0 {}
        shown
    }

    /// Requires a question, and returns the output up to it.
    #[track_caller]
    pub(super) fn question(&mut self) -> String {
        let shown = self.read();
        assert!(shown.contains(QUESTION), "{shown}");
        shown
    }

    pub(super) fn reply(&mut self, text: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{text}").unwrap();
    }

    /// Replies to the last question, and [finishes](Self::finish).
    #[track_caller]
    pub(super) fn answer(mut self, text: &str, code: i32) -> String {
        self.reply(text);
        self.finish(code)
    }

    /// Requires this exit code without another question, and returns the remaining output.
    #[track_caller]
    pub(super) fn finish(mut self, code: i32) -> String {
        let shown = self.read();
        assert!(!shown.contains(QUESTION), "{shown}");
        // Closing the input would end the session.
        let _input = self.child.stdin.take();
        assert_eq!(self.child.wait().unwrap().code(), Some(code), "{shown}");
        shown
    }
}
