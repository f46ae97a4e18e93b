using Akka.Configuration;
using Firecloud.Common.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Describes a user, whose rights apply to RESP, to HTTP and to the client secret with the same name.</summary>
/// <param name="Name">The user name for the AUTH command. A client that sends no name logs in as "default".</param>
/// <param name="Passwords">The hashes of the user's passwords: none, one, or two during a rotation.</param>
/// <param name="Level">The highest level of action that the user may perform.</param>
/// <param name="Prefixes">The key prefixes that the user may access. An empty list allows all keys.</param>
internal sealed record UserSettings(
    string Name,
    IReadOnlyList<PasswordHash> Passwords,
    AccessLevel Level,
    IReadOnlyList<string> Prefixes
)
{
    /// <summary>The maximum number of passwords of one user.</summary>
    public const int MaxPasswords = 2;

    /// <summary>Gets a value indicating whether the user may run Lua scripts.</summary>
    public bool MayRunScripts { get; init; } = true;

    /// <summary>Gets a value indicating whether the user's pipelined Redis commands may take effect in any order.</summary>
    public bool IsUnordered { get; init; }

    /// <summary>Gets a value indicating whether the user may take backups, although its level is only Read.</summary>
    public bool IsBackupUser { get; init; }

    /// <summary>Reads the <c>users</c> list.</summary>
    /// <exception cref="ConfigurationException">
    /// An entry is invalid. The message gives only its position, because any field of such an entry may be a hash or a password.
    /// </exception>
    public static IReadOnlyList<UserSettings> ReadAll(ConfigReader reader)
    {
        List<UserSettings> users = [];
        HashSet<string> names = [];
        foreach (var text in reader.ReadStrings("users"))
        {
            var user = Parse(text, Invalid);
            if (!names.Add(user.Name))
                throw Invalid("the user name appears twice. Use unique names, and write two passwords as HASH|HASH.");
            users.Add(user);
        }
        if (users.Count > 0)
            PasswordHash.ThrowIfUnsupported();
        return users;

        ConfigurationException Invalid(string remedy) => reader.InvalidSetting("users", $"*** (entry {users.Count + 1})", remedy);
    }

    /// <summary>Returns a user list entry with its password hashes redacted. An invalid entry is redacted entirely.</summary>
    public static string Redact(string text)
    {
        try
        {
            var name = Parse(text, reason => new ConfigurationException(reason)).Name;
            return $"{name} *** {text.Split(' ', 3, StringSplitOptions.RemoveEmptyEntries)[2]}";
        }
        catch (ConfigurationException)
        {
            return "*** (invalid entry)";
        }
    }

    /// <summary>Parses one entry of the <c>users</c> list.</summary>
    /// <param name="text">The entry.</param>
    /// <param name="invalid">A function that creates the exception for the reason why the entry is invalid.</param>
    public static UserSettings Parse(string text, Func<string, ConfigurationException> invalid)
    {
        const string HashRemedy = "Run 'firecloud new-password FILE' to create a password and its hash.";
        if (text.Split(' ', StringSplitOptions.RemoveEmptyEntries) is not [var name, var hashes, var rights, .. var prefixes])
            throw invalid($"the entry must have the format \"NAME HASH RIGHTS [PREFIX …]\". {HashRemedy}");
        List<PasswordHash> passwords = [];
        foreach (var hash in hashes == "-" ? [] : hashes.Split('|'))
        {
            if (!PasswordHash.TryParse(hash, out var password))
                throw invalid($"the second field is not a password hash. {HashRemedy}");
            passwords.Add(password!);
        }
        if (passwords.Count > MaxPasswords)
            throw invalid($"the user has {passwords.Count} passwords, but the limit is {MaxPasswords}. Remove the oldest.");
        if (prefixes.Append(name).Append(rights).Any(field => field.Contains(PasswordHash.Scheme, StringComparison.Ordinal)))
            throw invalid(
                "the entry contains a second password hash. Separate users with commas. Write two passwords as HASH|HASH."
            );
        var options = rights.Split('/');
        var levelName = options.Skip(1).All(option => option is "no-scripts" or "unordered") ? options[0] : rights;
        var level = levelName switch
        {
            "status" => AccessLevel.Status,
            "read" or "backup" => AccessLevel.Read,
            "write" => AccessLevel.Write,
            "admin" => AccessLevel.Admin,
            _ => throw invalid(
                "the third field is not a valid access level. Use status, read, backup, write or admin, optionally followed by /no-scripts or /unordered."
            ),
        };
        var isBackupUser = levelName == "backup";
        if (isBackupUser && prefixes.Length > 0)
            throw invalid("a user with backup rights reads all keys, so it cannot have prefixes. Remove them.");
        if (prefixes.Any(prefix => prefix is "#" or "//"))
            throw invalid("the entry contains a comment, whose words would be key prefixes. Remove it.");
        if (prefixes.Select(TypedText.FindPrefixMistake).FirstOrDefault(mistake => mistake is not null) is { } prefixMistake)
            throw invalid($"{prefixMistake} Separate prefixes with spaces, as in \"app HASH write shop: cart:\".");
        return new UserSettings(name, passwords, level, prefixes)
        {
            MayRunScripts = !options.Contains("no-scripts"),
            IsUnordered = options.Contains("unordered"),
            IsBackupUser = isBackupUser,
        };
    }
}
