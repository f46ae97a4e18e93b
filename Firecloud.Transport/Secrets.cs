// Secrets.cs - reads the secrets of the configuration. No message of it ever holds one.
using System.Buffers.Text;
using System.Security.Cryptography;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport;

/// <summary>Where secrets come from.</summary>
internal static class Secrets
{
    private const string FilePrefix = "file:";
    private const int MaxName = 64;

    /// <summary>Random bytes that a secret must stand for at least.</summary>
    public const int MinBytes = 32;

    /// <summary>A new secret: 32 random bytes as base64url, 43 characters.</summary>
    public static string New() => Base64Url.EncodeToString(RandomNumberGenerator.GetBytes(MinBytes));

    /// <summary>The secret to give to clients: derived from one of the members', and not to be turned back.</summary>
    /// <param name="members">A secret as in the configuration: the text itself, or "file:PATH", of which the first is
    /// taken.</param>
    /// <exception cref="ConfigurationException">The file can't be read, or the secret is too weak.</exception>
    public static string ForClients(string members) => KeyRing.ClientSecret(Expand("the secret", members).First());

    /// <summary>What is wrong with a secret: it must be text that stands for 32 bytes or more, as hexadecimal digits, base64 or
    /// base64url. The HMAC under it would take any text, but whoever records one datagram can try guesses by the
    /// million.</summary>
    /// <param name="secret">The text itself.</param>
    /// <returns>For people, without a subject; null when nothing is.</returns>
    public static string? Weakness(string secret)
    {
        ArgumentNullException.ThrowIfNull(secret);
        Span<byte> bytes = stackalloc byte[2 * MinBytes];
        var count = Decode(secret, ref bytes);
        if (count < MinBytes)
            return $"does not stand for {MinBytes} random bytes";
        var seen = new HashSet<byte>();
        foreach (var b in bytes[..MinBytes])
            seen.Add(b);
        // Of 32 random bytes some 30 differ; fewer than 12 never do.
        return seen.Count < 12 ? "repeats itself" : null;
    }

    /// <summary>Reads the secrets of a section whose types have been checked. Returns null if there are none.</summary>
    /// <param name="section">The transport's section.</param>
    /// <param name="acceptsDerived">True if clients may use the secrets that are derived from the members' secrets.</param>
    internal static KeyRing? Read(Config section, bool acceptsDerived)
    {
        var members = List(section, "secrets");
        var clients = Clients(section);
        if (acceptsDerived && clients.Count > 0)
        {
            // Reject the combination, so that a secret is never accepted as a side effect of removing an entry from
            // client-secrets.
            throw new ConfigurationException(
                $"{UdpSettings.Section}.derived-client-secret = on cannot be combined with client-secrets. Set it to off. "
                    + "If clients still use the derived secret, add the output of firecloud client-secret to client-secrets."
            );
        }
        if (acceptsDerived)
            clients = [.. members.Select(secret => (KeyRing.Unnamed, KeyRing.ClientSecret(secret)))];
        if (members.Count > 0)
            return new KeyRing(members, clients);
        return clients.Count == 0
            ? null
            : throw new ConfigurationException(
                $"{UdpSettings.Section}.client-secrets is set and secrets is not; the members need a secret of their own first."
            );
    }

    // The first bytes that a text stands for, and how many those are altogether; 0 for other text.
    private static int Decode(string secret, ref Span<byte> bytes)
    {
        if (secret.Length > 4_096)
            return 0;
        byte[] all;
        if (secret.All(char.IsAsciiHexDigit))
        {
            // Hexadecimal digits are letters of base64 too, where they would count for more than they are worth.
            if (secret.Length % 2 != 0)
                return 0;
            all = Convert.FromHexString(secret);
        }
        else
        {
            var text = secret.TrimEnd('=').Replace('+', '-').Replace('/', '_');
            if (text.Any(char.IsWhiteSpace) || !Base64Url.IsValid(text))
                return 0;
            all = Base64Url.DecodeFromChars(text);
        }
        all.AsSpan(0, Math.Min(all.Length, bytes.Length)).CopyTo(bytes);
        return all.Length;
    }

    private static List<string> List(Config section, string key)
    {
        var entries = SettingTypes.Strings(section, key);
        var secrets = entries.SelectMany((entry, i) => Expand($"{UdpSettings.Section}.{key}[{i}]", entry)).ToList();
        return Few(secrets, $"{UdpSettings.Section}.{key}", KeyRing.MaxSecrets);
    }

    private static List<(string Name, string Secret)> Clients(Config section)
    {
        const string Key = "client-secrets";
        var secrets = new List<(string, string)>();
        var entries = SettingTypes.Items(SettingTypes.Find(section, Key));
        for (var i = 0; i < entries.Count; i++)
        {
            var at = $"{UdpSettings.Section}.{Key}[{i}]";
            var (name, from) = entries[i].IsObject()
                ? Named(at, entries[i].GetObject())
                : (KeyRing.Unnamed, entries[i].GetString().Trim('"'));
            secrets.AddRange(Expand(at, from).Select(secret => (name, secret)));
        }
        foreach (var client in secrets.GroupBy(c => c.Item1))
        {
            var whose = client.Key == KeyRing.Unnamed ? "" : $", client {client.Key},";
            Few([.. client], $"{UdpSettings.Section}.{Key}{whose}", KeyRing.MaxSecrets);
        }
        return Few(secrets, $"{UdpSettings.Section}.{Key}", KeyRing.MaxClients);
    }

    private static (string Name, string From) Named(string at, HoconObject entry)
    {
        foreach (var key in entry.Items.Keys)
        {
            if (key is "name" or "secret")
                continue;
            throw new ConfigurationException($"{at}.{key} is not known; a client has name and secret.");
        }
        var (name, from) = (Text("name"), Text("secret"));
        if (name.Length is 0 or > MaxName || !name.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-'))
        {
            throw new ConfigurationException($"{at}.name must be 1 to {MaxName} letters, digits, dots, dashes and underscores.");
        }
        if (name is "members" or KeyRing.Unnamed)
        {
            throw new ConfigurationException($"{at}.name = {name}: choose another name; this one stands for all of them.");
        }
        return (name, from);

        string Text(string key) =>
            entry.GetKey(key)?.GetString() is { } text
                ? text.Trim()
                : throw new ConfigurationException(
                    $"{at}.{key} is missing or is not a string; write a client as {{ name = \"billing\", secret = \"file:PATH\" }}."
                );
    }

    private static List<T> Few<T>(List<T> secrets, string name, int most) =>
        secrets.Count <= most
            ? secrets
            : throw new ConfigurationException(
                $"{name} has {secrets.Count} secrets; at most {most} are allowed. Take those out that nobody uses any more."
            );

    private static List<string> Expand(string name, string entry)
    {
        if (!entry.StartsWith(FilePrefix, StringComparison.Ordinal))
            return [Checked(name, entry.Trim())];
        var path = entry[FilePrefix.Length..];
        string[] lines;
        try
        {
            if (SecretFile.WhyExposed(path) is { } exposed)
                throw new ConfigurationException($"{name}: {exposed}");
            lines = File.ReadAllLines(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException or NotSupportedException)
        {
            throw new ConfigurationException($"{name}: the file {path} can't be read: {e.Message}", e);
        }
        var secrets = lines.Select(line => line.Trim()).Where(line => line.Length > 0).ToList();
        if (secrets.Count == 0)
            throw new ConfigurationException($"{name}: the file {path} is empty; it needs one secret per line, newest first.");
        return [.. secrets.Select((secret, i) => Checked($"{name}, {path} line {i + 1}", secret))];
    }

    private static string Checked(string name, string secret) =>
        Weakness(secret) is not { } weakness
            ? secret
            : throw new ConfigurationException(
                $"{name} has {secret.Length} characters and {weakness}. Make one with: firecloud new-secret. Then "
                    + "roll it out as described in docs/runbook.md, Secrets."
            );
}
