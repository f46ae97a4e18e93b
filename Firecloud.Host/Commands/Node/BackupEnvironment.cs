using Akka.Configuration;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Commands.Node;

/// <summary>Generates the environment file of <c>firecloud-backup.service</c>, which both systemd and a shell can read.</summary>
internal static class BackupEnvironment
{
    public const string FileName = "backup-environment";

    private static readonly string[] Backends = ["s3:", "rest:", "sftp:", "azure:", "gs:", "b2:", "swift:", "rclone:", "local:"];

    /// <summary>Returns the content of the file, with a new password for the repository.</summary>
    /// <param name="members">The nodes that the backup contacts first.</param>
    /// <param name="repository">The restic repository.</param>
    /// <param name="copiedVariables">The names of the variables whose values are copied from this process.</param>
    /// <exception cref="ConfigurationException">A variable is not set, or its value cannot be written to the file.</exception>
    public static string Generate(IEnumerable<Member> members, string repository, IEnumerable<string> copiedVariables)
    {
        // restic takes any other text for a path relative to the working directory, or rejects it only at the first backup.
        if (!Path.IsPathRooted(repository) && !Backends.Any(backend => repository.StartsWith(backend, StringComparison.Ordinal)))
            throw new ConfigurationException(
                $"--backup-repository must be an absolute path, or start with one of: {string.Join(' ', Backends)}"
            );
        var variables = new Dictionary<string, string>
        {
            ["FIRECLOUD_NODES"] = string.Join(',', members),
            ["RESTIC_REPOSITORY"] = repository,
            ["RESTIC_PASSWORD"] = Secrets.Generate(),
        };
        foreach (var name in copiedVariables)
        {
            // The message omits such a name, because NAME=VALUE contains a credential.
            if (!name.All(c => char.IsAsciiLetterOrDigit(c) || c == '_'))
                throw new ConfigurationException(
                    "--backup-variable takes only the name of one variable. Export its value first."
                );
            variables[name] = Environment.GetEnvironmentVariable(name) is { Length: > 0 } value
                ? value
                : throw new ConfigurationException($"--backup-variable {name}: the variable is not set. Export it first.");
        }
        return string.Concat(variables.Select(variable => Format(variable.Key, variable.Value)));
    }

    private static string Format(string name, string value) =>
        value.AsSpan().ContainsAny("'\r\n")
            ? throw new ConfigurationException($"The value of {name} must not contain a single quote or a line break.")
            : $"{name}='{value}'\n";
}
