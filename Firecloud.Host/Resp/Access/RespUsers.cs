// RespUsers.cs - who may log in. A password is checked by PBKDF2, which is slow on purpose; what was right or wrong before is
// remembered as a fast hash with a key of this process, so that reconnecting clients cost nothing, and those that repeat a wrong
// password neither.
//
// PAUSES   where too many passwords from one address were wrong, none from there is checked for a while. An address from which
//          somebody has logged in keeps getting answers about what is remembered: a neighbour who guesses must not keep out those
//          who know.
using System.Net;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Resp;

/// <summary>What became of a login.</summary>
/// <param name="User">Who it is; null: nobody.</param>
/// <param name="Error">For the client, where it is nobody.</param>
/// <param name="IsChecked">The password was looked at, not only found again or refused.</param>
internal readonly record struct Login(Principal? User, string? Error, bool IsChecked);

/// <summary>The users of the settings. From any thread.</summary>
internal sealed class RespUsers
{
    private const int MaxWrong = 1024;
    private const int MaxSources = 4096;
    private const int MaxPassword = 1024;

    private readonly Dictionary<string, (PasswordHash Hash, Principal User)> _users;
    private readonly TimeProvider _time;
    private readonly byte[] _key = RandomNumberGenerator.GetBytes(32);
    private readonly PasswordChecks _checks = new();
    private readonly Lock _lock = new();
    private readonly HashSet<string> _right = [];
    private readonly HashSet<string> _wrong = [];
    private readonly Dictionary<IPAddress, LoginSource> _sources = [];

    /// <param name="users">The configured users.</param>
    /// <param name="time">The clock that measures the delays after failed logins.</param>
    public RespUsers(IReadOnlyList<RespUserSettings> users, TimeProvider time)
    {
        _users = users.ToDictionary(u => u.Name, u => (u.Password, Principal.From(u)), StringComparer.Ordinal);
        _time = time;
    }

    /// <summary>True if at least one user is configured.</summary>
    public bool Any => _users.Count > 0;

    /// <summary>True for a user of the settings; without any, for who is everybody then.</summary>
    public bool Has(string name) => Any ? _users.ContainsKey(name) : name == "default";

    /// <summary>A user by name, or null.</summary>
    public Principal? Find(string name) => _users.TryGetValue(name, out var found) ? found.User : null;

    /// <summary>Finds out whose password this is.</summary>
    /// <param name="name">As in AUTH.</param>
    /// <param name="password">Any bytes.</param>
    /// <param name="from">The client's address.</param>
    /// <param name="gone">Cancelled when the client waits no more.</param>
    public async Task<Login> LogInAsync(string name, byte[] password, IPAddress? from, CancellationToken gone)
    {
        if (password.Length > MaxPassword || name.Length > MaxPassword || _users.Count == 0)
            return Wrong(isChecked: false);
        // An unknown name takes as long as a known one.
        var (hash, user) = _users.TryGetValue(name, out var found)
            ? (found.Hash, found.User)
            : (_users.Values.First().Hash, null);
        var both = Convert.ToHexString(HMACSHA256.HashData(_key, (byte[])[.. Encoding.UTF8.GetBytes(name), 0, .. password]));
        Task<bool?>? check;
        LoginSource source;
        lock (_lock)
        {
            source = SourceOf(RespPlaces.GroupOf(from));
            var heldMs = source.HeldFor(_time.MonotonicMs());
            if (heldMs <= 0 || source.HasLoggedIn)
            {
                if (_right.Contains(both))
                {
                    source.HasLoggedIn = true;
                    return new Login(user, null, IsChecked: true);
                }
                if (_wrong.Contains(both))
                    return Wrong(isChecked: false);
            }
            if (heldMs > 0)
                return new Login(null, RespErrors.HeldBack(source.Address, heldMs), IsChecked: false);
            check = _checks.TryAsync(both, source, () => hash.Matches(password) && user is not null, gone);
        }
        if ((check is null ? null : await check) is not { } isRight)
            return new Login(null, RespErrors.TooManyLogins, IsChecked: false);
        lock (_lock)
        {
            if (isRight)
            {
                _right.Add(both);
                source.HasLoggedIn = true;
                return new Login(user, null, IsChecked: true);
            }
            if (_wrong.Count == MaxWrong)
                _wrong.Clear();
            // Several may have waited for this check: it is one guess.
            var isNew = _wrong.Add(both);
            if (isNew)
                source.Fail(_time.MonotonicMs());
            return Wrong(isNew);
        }
    }

    private static Login Wrong(bool isChecked) => new(null, RespErrors.WrongPassword, isChecked);

    private LoginSource SourceOf(IPAddress address)
    {
        if (_sources.TryGetValue(address, out var source))
            return source;
        if (_sources.Count == MaxSources)
            _sources.Remove(_sources.Values.MinBy(s => s.Turn)!.Address);
        return _sources[address] = new LoginSource(address);
    }
}
