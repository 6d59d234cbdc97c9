//! `etcdtop config show|path`.

use clap::Subcommand;
use color_eyre::Result;
use serde::Serialize;

use crate::cli::connect::{output_format, settings_without_connection};
use crate::cli::exit::Exit;
use crate::cli::global_args::GlobalArgs;
use crate::cli::output::{or_dash, print, print_result, table};
use crate::config::{Origin, SettingRow, Settings, config_path, env};
use crate::dashboard::keymap;
use crate::model::text::printable;
use crate::poll::remembered_installation;

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show every setting, its value and where it comes from
    Show,
    /// Print the path of the config file
    Path,
}

#[derive(Serialize)]
struct ConfigJson<'a> {
    config_file: Option<String>,
    context: Option<&'a str>,
    settings: &'a [SettingRow],
    warnings: &'a [String],
}

pub fn run(global: &GlobalArgs, command: &ConfigCommand) -> Result<Exit> {
    match command {
        ConfigCommand::Path => {
            let path = config_path(global.config.as_deref(), &env).ok_or_else(|| {
                usage_error!("no directory for a config file: set XDG_CONFIG_HOME or HOME, or use --config")
            })?;
            print(&format!("{}\n", path.display()))?;
        }
        ConfigCommand::Show => {
            let mut settings = settings_without_connection(global)?;
            show_found_installation(&mut settings);
            // Invalid keys are an error, as on the dashboard.
            keymap(&settings)?;
            let json = ConfigJson {
                config_file: settings.config_file.as_ref().map(|p| p.display().to_string()),
                context: settings.context.as_ref().map(|c| c.value.as_str()),
                settings: &settings.rows,
                warnings: &settings.warnings,
            };
            print_result(output_format(&settings), &format_settings(&settings, &json), &json)?;
        }
    }
    Ok(Exit::Done)
}

fn show_found_installation(settings: &mut Settings) {
    let of_pods = settings.pods.as_ref().map(|_| (settings.installation_kind(), Origin::Kubernetes));
    let found = of_pods.or_else(|| Some((remembered_installation(settings)?.kind, Origin::EarlierRun)));
    let row = settings.rows.iter_mut().find(|row| row.setting == "installation" && row.value.is_none());
    if let Some((row, (kind, origin))) = row.zip(found) {
        row.value = Some(kind.to_string());
        row.origin = origin;
    }
}

fn format_settings(settings: &Settings, json: &ConfigJson<'_>) -> String {
    let rows =
        settings.rows.iter().map(|r| [r.setting.into(), or_dash(r.value.as_ref()), r.origin.to_string()]);
    let mut out = table(&["SETTING", "VALUE", "SOURCE"], rows, &[]) + "\n";
    out += &line("config file", json.config_file.as_deref().unwrap_or("none"));
    let context = settings.context.as_ref().map(|c| format!("{} ({})", c.value, c.origin));
    out += &line("context", context.as_deref().unwrap_or("none"));
    for binding in &settings.keys {
        let keys = binding.keys.join(" ");
        out +=
            &line("key", &format!("{} = {keys} (line {} of the config file)", binding.action, binding.line));
    }
    out.extend(settings.warnings.iter().map(|warning| line("warning", warning)));
    out
}

fn line(name: &str, text: &str) -> String {
    format!("{name:<13}{}\n", printable(text))
}
