// Passwords are verified with PBKDF2, which is deliberately slow. The result is cached for both valid and invalid credentials, so
// repeated logins cause no further PBKDF2 work. The cache holds only an HMAC of the credentials, computed with a per-process key.
//
// After too many failed logins, an address is throttled and its passwords are not verified for a while. Cached credentials still
// work if a client has logged in from that address before. An attacker therefore cannot lock out legitimate clients that share
// the address.
using System.Net;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Shared;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Access;

/// <summary>The result of a login attempt.</summary>
/// <param name="User">The authenticated user, or null if the login failed.</param>
/// <param name="Error">The error to return to the client, or null if the login succeeded.</param>
/// <param name="WasVerified">
/// True if the login succeeded or the password was found to be wrong for the first time. False if the attempt was rejected
/// without checking the password, for example because of throttling or a cached failure.
/// </param>
internal readonly record struct LoginResult(Principal? User, string? Error, bool WasVerified);

/// <summary>Authenticates the users that are configured in the settings. This class is thread-safe.</summary>
internal sealed class UserRegistry
{
    private const int MaxCachedFailures = 1024;
    private const int MaxSources = 4096;
    private const int MaxCredentialLength = 1024;

    private readonly Dictionary<string, (PasswordHash Hash, Principal User)> _users;
    private readonly TimeProvider _time;
    private readonly byte[] _key = RandomNumberGenerator.GetBytes(32);
    private readonly PasswordCheckQueue _checks = new();
    private readonly Lock _lock = new();
    private readonly HashSet<string> _validCredentials = [];
    private readonly HashSet<string> _invalidCredentials = [];
    private readonly Dictionary<IPAddress, LoginSource> _sources = [];

    /// <param name="users">The configured users.</param>
    /// <param name="time">The clock that measures the delays after failed logins.</param>
    public UserRegistry(IReadOnlyList<RespUserSettings> users, TimeProvider time)
    {
        _users = users.ToDictionary(u => u.Name, u => (u.Password, Principal.From(u)), StringComparer.Ordinal);
        _time = time;
    }

    /// <summary>True if at least one user is configured.</summary>
    public bool HasUsers => _users.Count > 0;

    /// <summary>
    /// Returns true if a user with this name exists. If no users are configured, only the user "default" exists.
    /// </summary>
    public bool Contains(string name) => HasUsers ? _users.ContainsKey(name) : name == "default";

    /// <summary>Returns the user with the given name, or null if there is no such user.</summary>
    public Principal? Find(string name) => _users.TryGetValue(name, out var found) ? found.User : null;

    /// <summary>Authenticates a client by user name and password.</summary>
    /// <param name="name">The user name, as sent in the AUTH command.</param>
    /// <param name="password">The password, which may contain arbitrary bytes.</param>
    /// <param name="clientAddress">The IP address of the client, or null if it is unknown.</param>
    /// <param name="cancellationToken">A token that is canceled when the client stops waiting for the result.</param>
    public async Task<LoginResult> LogInAsync(
        string name,
        byte[] password,
        IPAddress? clientAddress,
        CancellationToken cancellationToken
    )
    {
        if (password.Length > MaxCredentialLength || name.Length > MaxCredentialLength || _users.Count == 0)
            return InvalidCredentials(wasVerified: false);
        // If the user name is unknown, verify the password against another user's hash anyway, so that the response time does not
        // reveal which users exist.
        var (hash, user) = _users.TryGetValue(name, out var found)
            ? (found.Hash, found.User)
            : (_users.Values.First().Hash, null);
        var credentialDigest = Convert.ToHexString(
            HMACSHA256.HashData(_key, (byte[])[.. Encoding.UTF8.GetBytes(name), 0, .. password])
        );
        Task<bool?>? check;
        LoginSource source;
        lock (_lock)
        {
            source = GetOrAddSource(ConnectionLimiter.NormalizeAddress(clientAddress));
            var delayMs = source.GetRemainingDelayMs(_time.MonotonicMs());
            if (delayMs <= 0 || source.HasLoggedIn)
            {
                if (_validCredentials.Contains(credentialDigest))
                {
                    source.HasLoggedIn = true;
                    return new LoginResult(user, null, WasVerified: true);
                }
                if (_invalidCredentials.Contains(credentialDigest))
                    return InvalidCredentials(wasVerified: false);
            }
            if (delayMs > 0)
                return new LoginResult(null, LoginErrors.Throttled(source.Address, delayMs), WasVerified: false);
            check = _checks.TryEnqueueAsync(
                credentialDigest,
                source,
                () => hash.Matches(password) && user is not null,
                cancellationToken
            );
        }
        if ((check is null ? null : await check) is not { } isValid)
            return new LoginResult(null, LoginErrors.TooManyLogins, WasVerified: false);
        lock (_lock)
        {
            if (isValid)
            {
                _validCredentials.Add(credentialDigest);
                source.HasLoggedIn = true;
                return new LoginResult(user, null, WasVerified: true);
            }
            if (_invalidCredentials.Count == MaxCachedFailures)
                _invalidCredentials.Clear();
            // Count the failure only once, even if several clients waited for the same password check.
            var isNew = _invalidCredentials.Add(credentialDigest);
            if (isNew)
                source.RecordFailure(_time.MonotonicMs());
            return InvalidCredentials(isNew);
        }
    }

    private static LoginResult InvalidCredentials(bool wasVerified) => new(null, LoginErrors.WrongPassword, wasVerified);

    private LoginSource GetOrAddSource(IPAddress address)
    {
        if (_sources.TryGetValue(address, out var source))
            return source;
        if (_sources.Count == MaxSources)
            _sources.Remove(_sources.Values.MinBy(s => s.ScheduleOrder)!.Address);
        return _sources[address] = new LoginSource(address);
    }
}
