using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;

namespace Firecloud.Tests.Docs;

/// <summary>Generates docs/reference/configuration.md from the comments in the configuration files.</summary>
internal static class ConfigurationDocument
{
    private static readonly string[] Files =
    [
        "Firecloud.Transport/secrets.conf",
        "Firecloud.Actors/reference.conf",
        "Firecloud.Transport/udp-transport.conf",
    ];

    public static string Generate() =>
        $$"""
            # Configuration

            This page is generated from `reference.conf`, `secrets.conf` and `udp-transport.conf` by
            `ConfigurationReferenceTests`. Do not edit it.

            ## Configuration sources

            The command line overrides environment variables, which override the HOCON file that `--config` specifies.
            [`firecloud config`](cli.md) prints the effective value and the source of each setting.

            ```text
            firecloud {
              members = ["10.0.0.1:8808", "10.0.0.2:8808", "10.0.0.3:8808", "10.0.0.4:8808"]
              node = 0
              storage.data-dir = "/var/lib/firecloud/node-{node}"
              security.secrets = ["file:/etc/firecloud/secret"]
            }
            akka.loglevel = INFO  # ERROR, WARNING, INFO or DEBUG
            ```

            ### Environment variables

            Write the path of a setting in upper case, and replace each dot with two underscores and each hyphen with one:
            `FIRECLOUD__STORAGE__BLOCK_CACHE=1GiB`. Separate the items of a list with commas, and write `[]` for an empty list.
            A value must not be enclosed in quotes that reach the node, as those in a file for `docker run --env-file` do.

            ### File syntax

            Save a file as UTF-8, or as UTF-16 with a byte order mark. Write a value that contains `:`, `*` or `#` in straight
            double quotes, and start a comment with `#` or `//`. `include "FILE"` and `${path}` work, but `+=`, a setting that
            refers to itself, and the substitution of environment variables do not.

            ### Sizes and durations

            A size or a duration is one number and a unit, in any case and with an optional space: `1gb`, `1.5 GiB`, `10min`. The
            command line and connection strings follow the same rule.

            | Kind | Units | Without a unit |
            | --- | --- | --- |
            | Size | `B`. `kB`, `MB`, `GB` and `TB` are powers of 1000. `KiB`, `MiB`, `GiB` and `TiB`, or `K`, `M`, `G` and `T`, are powers of 1024. | Bytes, but an error from 1 to 1023 if the setting also allows that many kilobytes |
            | Duration | `ms`, `s` or `sec`, `m` or `min`, `h`, `d`, and the full words | An error, except for `0` |

            ### Validation

            A node does not start if a setting is unknown, has the wrong type or is out of range. It also refuses an empty
            variable for a list or a TLS setting, and a variable that names a setting with the wrong case, with single
            underscores or without its section, such as `FIRECLOUD_DATA_DIR`. `firecloud config` runs the same checks.
            The error names the file and the line, or the variable. A data directory must not contain quotes, `~` or `$NAME`.
            Nodes that differ in `members`, `votes` or `shards` do not join each other.

            ## Supported settings

            {{FormatTable("firecloud", "security", "advanced")}}

            ### Security

            See [Security](../operations/security.md) for details. The first four settings apply to every actor system that
            uses the UDP transport, including that of a client.

            {{FormatTable(Secrets.Section)}}

            ### Transport

            A node derives `hostname`, `port` and `members` from `firecloud.members`.

            {{FormatTable(UdpSettings.Section, "advanced", "transport-class", "applied-adapters")}}

            ## Advanced settings

            These settings are for tests and unusual deployments. Any release may change or remove them.

            {{FormatTable("firecloud.advanced")}}

            ### Advanced transport settings

            Nodes and clients replace the defaults of the first six settings with the stricter values in `akka.conf`.

            {{FormatTable($"{UdpSettings.Section}.advanced")}}

            """;

    /// <summary>Reads the files line by line, because the HOCON parser discards comments.</summary>
    public static IEnumerable<(string Path, string Default, string Description)> ReadSettings()
    {
        var (sections, comment) = (new List<string>(), new List<string>());
        foreach (var line in Files.SelectMany(file => File.ReadLines(Path.Combine(Command.Root, file))).Select(l => l.Trim()))
        {
            if (line.StartsWith('#'))
            {
                comment.Add(line[1..].Trim());
                continue;
            }
            if (line.Split(" = ", 2) is [var key, var value])
                yield return (string.Join('.', sections.Append(key)), value, string.Join(' ', comment));
            else if (line.Split(' ') is [var section, "{"])
                sections.Add(section);
            else if (line == "}")
                sections.RemoveAt(sections.Count - 1);
            comment.Clear();
        }
    }

    private static string FormatTable(string section, params string[] omitted)
    {
        var rows = ReadSettings()
            .Where(s => s.Path.StartsWith($"{section}.", StringComparison.Ordinal))
            .Select(s => s with { Path = s.Path[(section.Length + 1)..] })
            .Where(s => !omitted.Contains(s.Path.Split('.')[0]))
            .Select(s => $"| `{s.Path}` | `{s.Default}` | {s.Description.Replace("|", "\\|", StringComparison.Ordinal)} |");
        return $"| Setting in `{section}` | Default | Description |\n| --- | --- | --- |\n{string.Join('\n', rows)}";
    }
}
