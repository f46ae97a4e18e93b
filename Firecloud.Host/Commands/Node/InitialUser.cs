using System.Text.RegularExpressions;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Settings;

namespace Firecloud.Host.Commands.Node;

/// <summary>A user of a new cluster, with generated credentials.</summary>
/// <param name="Name">The user name, which is also part of the names of the credential files.</param>
/// <param name="Entry">The user's entry in <c>firecloud.security.users</c>.</param>
/// <param name="Password">The password for Redis and HTTP clients, or null if the user has none.</param>
/// <param name="Secret">The client secret for .NET clients and the command line, or null if the user has none.</param>
internal sealed partial record InitialUser(string Name, string Entry, string? Password, string? Secret)
{
    public const string AdminName = "admin";
    public const string DefaultApplication = "app write";

    private static readonly string[] ReservedNames = [AdminName, "prometheus", "backup", "members", "clients"];

    /// <summary>Gets the name of the file with the password.</summary>
    public string PasswordFile => $"{Name}-password";

    /// <summary>Gets the name of the file with the client secret.</summary>
    public string SecretFile => $"{Name}-secret";

    /// <summary>Creates the users that every cluster needs, followed by those of the applications.</summary>
    /// <param name="applications">One description for each application, as <c>NAME [RIGHTS [PREFIX …]]</c>.</param>
    /// <exception cref="ConfigurationException">A description is invalid.</exception>
    public static List<InitialUser> CreateAll(IEnumerable<string> applications)
    {
        List<InitialUser> users =
        [
            WithPassword(AdminName, "admin", secret: null),
            WithPassword("prometheus", "status", secret: null),
            new("backup", "backup - backup", Password: null, Secrets.Generate()),
        ];
        foreach (var description in applications)
        {
            var words = description.Split(' ', 2, StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
            if (words is not [var name, ..] || !ValidName().IsMatch(name))
                throw Invalid("start with a name of up to 64 letters, digits, dots, hyphens and underscores.");
            // Names that differ only in case would share their files on macOS and Windows.
            if (ReservedNames.Concat(users.Select(other => other.Name)).Contains(name, StringComparer.OrdinalIgnoreCase))
                throw Invalid($"the name {name} is reserved or appears twice. Choose another name.");
            var user = WithPassword(name, words.ElementAtOrDefault(1) ?? "write", Secrets.Generate());
            UserSettings.Parse(user.Entry, Invalid);
            if (user.Entry.Split(' ').Skip(3).Any(prefix => prefix is "status" or "read" or "write" or "admin"))
                throw Invalid("name only one access level. The right to write includes the right to read.");
            users.Add(user);

            ConfigurationException Invalid(string reason) => new($"--user \"{description}\": {reason}");
        }
        return users;
    }

    private static InitialUser WithPassword(string name, string rights, string? secret)
    {
        var (password, hash) = PasswordHash.Generate();
        return new InitialUser(name, $"{name} {hash} {rights}", password, secret);
    }

    [GeneratedRegex("^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$")]
    private static partial Regex ValidName();
}
