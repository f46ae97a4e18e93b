using System.Security.Cryptography;
using System.Text;

namespace Firecloud.Actors.Settings;

/// <summary>The credentials of one user.</summary>
/// <param name="Passwordless">The credential for a certificate or a client secret, which never has admin rights.</param>
/// <param name="Passwords">One credential for each password.</param>
internal sealed record UserCredentials(Credential Passwordless, IReadOnlyList<Credential> Passwords)
{
    /// <summary>Gets the passwords that have a fast hash.</summary>
    public IReadOnlyList<Credential> Generated { get; } = [.. Passwords.Where(credential => credential.Password!.IsGenerated)];

    /// <summary>Gets the passwords that have a slow hash.</summary>
    public IReadOnlyList<Credential> Chosen { get; } = [.. Passwords.Where(credential => !credential.Password!.IsGenerated)];
}

/// <summary>Holds the current users of all listeners. Any thread may read the table while one thread replaces it.</summary>
internal sealed class UserTable
{
    private volatile Dictionary<string, UserCredentials> _users = [];
    private volatile int _version;

    public UserTable(IReadOnlyList<UserSettings> users) => Replace(users);

    /// <summary>Gets an immutable snapshot of the users.</summary>
    public IReadOnlyDictionary<string, UserCredentials> ByName => _users;

    /// <summary>Gets a number that increases after each replacement of <see cref="ByName"/>.</summary>
    public int Version => _version;

    /// <summary>
    /// Gets a checksum for detecting nodes whose user lists differ. It covers only the salt of each password, so it cannot be
    /// used to verify a guessed password.
    /// </summary>
    public uint Checksum { get; private set; }

    /// <summary>Replaces the users, and revokes each credential that is gone or has lost a right.</summary>
    public void Replace(IReadOnlyList<UserSettings> users)
    {
        var previous = _users;
        _users = users.ToDictionary(user => user.Name, user => Update(user, previous.GetValueOrDefault(user.Name)));
        _version++;
        Checksum = BitConverter.ToUInt32(SHA256.HashData(Encoding.UTF8.GetBytes(JoinSorted(users.Select(Describe)))));
        foreach (var removed in previous.Values.SelectMany(GetAll).Except(_users.Values.SelectMany(GetAll)))
            removed.Revoke();
    }

    private static IEnumerable<Credential> GetAll(UserCredentials? user) => user?.Passwords.Append(user.Passwordless) ?? [];

    private static UserCredentials Update(UserSettings settings, UserCredentials? previous)
    {
        var user = Principal.From(settings);
        return new UserCredentials(
            KeepOrCreate(user.WithoutAdmin(), null),
            [.. settings.Passwords.Select(hash => KeepOrCreate(user, hash))]
        );

        Credential KeepOrCreate(Principal rights, PasswordHash? hash) =>
            GetAll(previous).FirstOrDefault(old => $"{old.Password}" == $"{hash}") is { } kept && kept.TryExtend(rights)
                ? kept
                : new Credential(rights, hash);
    }

    private static string Describe(UserSettings user) =>
        $"{user.Name} {DescribeLevel(user)} {user.MayRunScripts} {user.IsUnordered} {JoinSorted(user.Passwords.Select(hash => hash.Salt))} {JoinSorted(user.Prefixes)}\n";

    // Members compare a hash of the descriptions, so their format must not change.
    private static string DescribeLevel(UserSettings user) => user.IsBackupUser ? "Backup" : $"{user.Level}";

    private static string JoinSorted(IEnumerable<string> items) => string.Join(' ', items.Order(StringComparer.Ordinal));
}
