// Error messages in this file must never contain a secret.
using System.Buffers.Text;
using System.Security.Cryptography;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Common.Settings;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Settings;

/// <summary>Generates secrets, and reads and validates the secrets in the configuration.</summary>
internal static class Secrets
{
    /// <summary>
    /// The advice in the error message for a weak secret in a node's configuration. The advice does not apply to clients, which
    /// cannot choose their secret.
    /// </summary>
    internal const string WeakSecretRemedy =
        "Generate a secret with: firecloud new-secret. Then roll it out as described in docs/operations/security.md, Secrets.";

    public const string Section = TransportConstants.SecuritySection;

    private const string FilePrefix = "file:";
    private const int MaxNameLength = 64;

    /// <summary>Gets the default settings from secrets.conf.</summary>
    public static Config Defaults { get; } = ConfigurationFactory.FromResource<UdpSettings>("Firecloud.Transport.secrets.conf");

    /// <summary>Returns the entries of the <c>secrets</c> setting as written, without resolving "file:PATH" entries.</summary>
    public static List<string> GetEntries(Config config) => SettingTypes.GetStrings(config, $"{Section}.secrets");

    /// <inheritdoc cref="UdpSettings.AllowInsecure"/>
    public static bool AllowsInsecure(Config config) => CreateReader(config).ReadBoolean("allow-insecure");

    /// <summary>Returns true if clients may authenticate with the client secret that is derived from a member secret.</summary>
    public static bool AcceptsDerived(Config config) => CreateReader(config).ReadBoolean("derived-client-secret");

    /// <summary>Generates a new secret of 32 random bytes, encoded as 43 base64url characters.</summary>
    public static string Generate() => Base64Url.EncodeToString(RandomNumberGenerator.GetBytes(SecretText.MinBytes));

    /// <summary>Derives a client secret from a member secret. The derivation is one-way.</summary>
    /// <param name="memberSecret">
    /// A member secret in configuration syntax: either the secret itself, or "file:PATH" to use the first secret in a file.
    /// </param>
    /// <exception cref="ConfigurationException">The file cannot be read, or the secret is too weak.</exception>
    public static string DeriveClientSecret(string memberSecret) =>
        KeyRing.DeriveClientSecret(ResolveEntry("the secret", memberSecret).First());

    /// <summary>Reads the secrets of an actor system, and returns null if there are none.</summary>
    /// <param name="config">The configuration of the actor system.</param>
    /// <param name="members">The member secrets, or null to read them from the configuration.</param>
    internal static KeyRing? Read(Config config, IReadOnlyList<string>? members = null)
    {
        var acceptsDerived = AcceptsDerived(config);
        members ??= ReadMemberSecrets(config);
        var clients = ReadClientSecrets(config);
        if (acceptsDerived && clients.Count > 0)
        {
            // A node must not accept both the secrets listed in the client-secrets setting and the shared client secret that is
            // derived from the cluster secret. Otherwise, removing a client from the list would not revoke its access, because
            // the client could still use the derived secret.
            throw new ConfigurationException(
                $"{Section}.derived-client-secret = on cannot be combined with client-secrets. Set it to off. "
                    + "If clients still use the derived secret, add the output of firecloud client-secret --secret-file FILE "
                    + "to client-secrets."
            );
        }
        if (acceptsDerived)
            clients = [.. members.Select(secret => (KeyRing.DefaultClientName, KeyRing.DeriveClientSecret(secret)))];
        if (members.Count > 0)
            return new KeyRing(members, clients);
        return clients.Count == 0
            ? null
            : throw new ConfigurationException(
                $"{Section}.client-secrets is set, but secrets is empty. Configure a member secret in secrets first."
            );
    }

    /// <summary>Returns the paths of the client secret files that a configuration refers to.</summary>
    internal static IEnumerable<string> GetClientFiles(Config config) =>
        SettingTypes
            .GetItems(SettingTypes.Find(config, $"{Section}.client-secrets"))
            .Select(entry => (entry.IsObject() ? entry.GetObject().GetKey("secret") : entry)?.GetString()?.Trim('"', ' ') ?? "")
            .Where(source => source.StartsWith(FilePrefix, StringComparison.Ordinal))
            .Select(source => source[FilePrefix.Length..]);

    private static ConfigReader CreateReader(Config config)
    {
        SettingTypes.Check(config, Defaults);
        return new ConfigReader(config.WithFallback(Defaults).GetConfig(Section), Section);
    }

    internal static List<string> ReadMemberSecrets(Config config)
    {
        var secrets = GetEntries(config).SelectMany((entry, i) => ResolveEntry($"{Section}.secrets[{i}]", entry)).ToList();
        return CheckCount(secrets, $"{Section}.secrets", KeyRing.MaxSecrets);
    }

    private static List<(string Name, string Secret)> ReadClientSecrets(Config config)
    {
        const string Key = "client-secrets";
        var secrets = new List<(string, string)>();
        var entries = SettingTypes.GetItems(SettingTypes.Find(config, $"{Section}.{Key}"));
        for (var i = 0; i < entries.Count; i++)
        {
            var settingPath = $"{Section}.{Key}[{i}]";
            var (name, source) = entries[i].IsObject()
                ? ReadNamedClient(settingPath, entries[i].GetObject())
                : (KeyRing.DefaultClientName, entries[i].GetString().Trim('"'));
            secrets.AddRange(ResolveEntry(settingPath, source).Select(secret => (name, secret)));
        }
        foreach (var client in secrets.GroupBy(c => c.Item1))
        {
            var clientSuffix = client.Key == KeyRing.DefaultClientName ? "" : $", client {client.Key},";
            CheckCount([.. client], $"{Section}.{Key}{clientSuffix}", KeyRing.MaxSecrets);
        }
        return CheckCount(secrets, $"{Section}.{Key}", KeyRing.MaxClientSecrets);
    }

    private static (string Name, string Source) ReadNamedClient(string settingPath, HoconObject entry)
    {
        foreach (var key in entry.Items.Keys)
        {
            if (key is "name" or "secret")
                continue;
            throw new ConfigurationException(
                $"{settingPath}.{SecretText.Redact(key)} is not a known setting. A client entry supports only name and secret."
            );
        }
        var name = ReadString("name");
        var source = ReadString("secret");
        if (name.Length is 0 or > MaxNameLength || !name.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-'))
        {
            throw new ConfigurationException(
                $"{settingPath}.name must consist of 1 to {MaxNameLength} letters, digits, dots, dashes or underscores."
            );
        }
        if (name is "members" or KeyRing.DefaultClientName)
        {
            throw new ConfigurationException($"{settingPath}.name = {name} is a reserved name. Choose another name.");
        }
        return (name, source);

        string ReadString(string key) =>
            entry.GetKey(key)?.GetString() is { } text
                ? text.Trim()
                : throw new ConfigurationException(
                    $"{settingPath}.{key} is missing or is not a string. Specify a client as {{ name = \"billing\", secret = \"file:PATH\" }}."
                );
    }

    private static List<T> CheckCount<T>(List<T> secrets, string name, int maxCount) =>
        secrets.Count <= maxCount
            ? secrets
            : throw new ConfigurationException(
                $"{name} has {secrets.Count} secrets, but at most {maxCount} are allowed. Remove the secrets that are no longer in use."
            );

    private static List<string> ResolveEntry(string name, string entry)
    {
        if (!entry.StartsWith(FilePrefix, StringComparison.Ordinal))
            return [Validate(name, entry.Trim())];
        var path = entry[FilePrefix.Length..];
        if (SecretFile.IsContent(path))
        {
            throw new ConfigurationException(
                $"{name}: the file does not exist, and its path looks like a secret. Save the secret in a file and specify its path."
            );
        }
        string[] lines;
        try
        {
            if (SecretFile.GetPermissionError(path) is { } permissionError)
                throw new ConfigurationException($"{name}: {permissionError}");
            lines = File.ReadAllLines(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException or NotSupportedException)
        {
            throw new ConfigurationException($"{name}: cannot read the file {path}: {e.Message}", e);
        }
        var secrets = lines.Select(line => line.Trim()).Where(line => line.Length > 0).ToList();
        if (secrets.Count == 0)
            throw new ConfigurationException(
                $"{name}: the file {path} is empty. The file must contain one secret per line, newest first."
            );
        return [.. secrets.Select((secret, i) => Validate($"{name}, {path} line {i + 1}", secret))];
    }

    private static string Validate(string name, string secret)
    {
        if (SecretText.FindWeakness(secret) is not { } weakness)
            return secret;
        if (secret.AsSpan().ContainsAny('\0', '\uFFFD'))
            throw new ConfigurationException($"{name} is not valid UTF-8. Save the file as UTF-8.");
        var hasOtherText = TypedText.HasOuterQuote(secret) || secret.AsSpan().ContainsAny(" \t#;,");
        var hint = hasOtherText ? " Write a secret without quotes, spaces or comments." : "";
        throw new ConfigurationException($"{name} has {secret.Length} characters and {weakness}. {WeakSecretRemedy}{hint}");
    }
}
