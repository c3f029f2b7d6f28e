//! Settings that are valid but may not do what was intended.

use aedile_engine::value::duration_warning;

use super::{Config, source};
use crate::settings::{self, Setting};

impl Config {
    /// Each warning, prefixed with the flag, variable or line that causes it.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.file_warnings.clone();
        for &setting in settings::ALL {
            let place = source::place(setting, self.source(setting));
            let found = self.warnings_for(setting).into_iter().flatten();
            warnings.extend(found.map(|warning| format!("{place}: {warning}")));
        }
        warnings.extend(self.database_warnings());
        warnings.extend(self.secret_warnings());
        warnings
    }

    fn warnings_for(&self, setting: Setting) -> Option<Vec<String>> {
        let text = self.text(setting)?;
        match setting {
            settings::META_URL => Some(self.meta_url().ok()?.warnings().to_vec()),
            Setting {
                value: Some("DURATION" | "TIME"),
                ..
            } => Some(vec![duration_warning(text.trim_start_matches('+'))?]),
            _ => None,
        }
    }
}
