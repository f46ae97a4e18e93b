// Passwords are verified with PBKDF2, which is deliberately slow. The result is cached for both valid and invalid credentials, so
// repeated logins cause no further PBKDF2 work. The cache holds only an HMAC of the credentials, computed with a per-process key.
//
// A cached password succeeds immediately, so every other response tells the client that its guess was wrong, even a refusal or a
// delay. Each such attempt therefore counts as a failure of its sources: the client's address and, if the client is logged in,
// its user. A source makes one attempt at a time, so that it cannot start more guesses before the earlier ones have been counted.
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
    private readonly Dictionary<string, LoginSource> _userSources;

    /// <param name="users">The configured users.</param>
    /// <param name="time">The clock that measures the delays after failed logins.</param>
    public UserRegistry(IReadOnlyList<UserSettings> users, TimeProvider time)
    {
        _users = users.ToDictionary(
            u => u.Name,
            u => (u.Passwords.Count > 0 ? u.Passwords[0] : PasswordHash.CreateUnmatchable(), Principal.From(u)),
            StringComparer.Ordinal
        );
        _userSources = users.ToDictionary(u => u.Name, u => new LoginSource($"user {u.Name}"), StringComparer.Ordinal);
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
    /// <param name="currentUser">The user as whom the client is already logged in, or null.</param>
    /// <param name="cancellationToken">A token that is canceled when the client stops waiting for the result.</param>
    public async Task<LoginResult> LogInAsync(
        string name,
        byte[] password,
        IPAddress? clientAddress,
        Principal? currentUser,
        CancellationToken cancellationToken
    )
    {
        if (password.Length > MaxCredentialLength || name.Length > MaxCredentialLength || _users.Count == 0)
            return InvalidCredentials(wasVerified: false);
        var address = GetOrAddSource(ConnectionLimiter.NormalizeAddress(clientAddress));
        LoginSource[] sources =
            currentUser is { IsAnonymous: false } && _userSources.TryGetValue(currentUser.Name, out var user)
                ? [user, address]
                : [address];
        var turns = 0;
        try
        {
            for (; turns < sources.Length; turns++)
                await sources[turns].Turn.WaitAsync(cancellationToken);
            var login = await AttemptAsync(name, password, sources, cancellationToken);
            if (login.User is not null)
                Array.ForEach(sources, source => source.RecordSuccess(name));
            return login;
        }
        finally
        {
            while (turns > 0)
                sources[--turns].Turn.Release();
        }
    }

    // The caller holds the turn of each source. The last source is the client's address.
    private async Task<LoginResult> AttemptAsync(
        string name,
        byte[] password,
        LoginSource[] sources,
        CancellationToken cancellationToken
    )
    {
        // If the user name is unknown, verify the password against another user's hash anyway, so that the response time does not
        // reveal which users exist.
        var (hash, user) = _users.TryGetValue(name, out var found)
            ? (found.Hash, found.User)
            : (_users.Values.First().Hash, null);
        var digest = Convert.ToHexString(
            HMACSHA256.HashData(
                _key,
                (byte[])[.. BitConverter.GetBytes(password.Length), .. password, .. Encoding.UTF8.GetBytes(name)]
            )
        );
        var nowMs = _time.MonotonicMs();
        var slowest = sources.MaxBy(source => source.GetRemainingDelayMs(name, nowMs))!;
        var isThrottled = slowest.GetRemainingDelayMs(name, nowMs) > 0;
        if (!Array.TrueForAll(sources, source => source.MayUseCache(name, nowMs)))
            return Throttled();
        lock (_lock)
        {
            if (_validCredentials.Contains(digest))
                return new LoginResult(user, null, WasVerified: true);
            // A repeated wrong password is not a new guess, so a client with an outdated password does not lock the user out.
            if (_invalidCredentials.Contains(digest))
                return isThrottled ? Throttled() : InvalidCredentials(wasVerified: false);
        }
        bool? isValid = null;
        try
        {
            if (isThrottled)
            {
                // The user has logged in from the throttled source before, so the cache holds the right password.
                Remember(digest, isValid: false);
                return Throttled();
            }
            var check = _checks.TryEnqueueAsync(
                digest,
                sources[^1],
                () => hash.Matches(password) && user is not null,
                cancellationToken
            );
            isValid = check is null ? null : await check;
            if (isValid is null)
                return new LoginResult(null, LoginErrors.TooManyLogins, WasVerified: false);
            Remember(digest, isValid.Value);
            return isValid.Value ? new LoginResult(user, null, WasVerified: true) : InvalidCredentials(wasVerified: true);
        }
        finally
        {
            if (isValid != true)
                Array.ForEach(sources, source => source.RecordFailure(name, _time.MonotonicMs()));
        }

        LoginResult Throttled() =>
            new(null, LoginErrors.Throttled(slowest.Name, slowest.GetRemainingDelayMs(name, nowMs)), WasVerified: false);
    }

    private static LoginResult InvalidCredentials(bool wasVerified) => new(null, LoginErrors.WrongPassword, wasVerified);

    private void Remember(string digest, bool isValid)
    {
        lock (_lock)
        {
            if (_invalidCredentials.Count == MaxCachedFailures)
                _invalidCredentials.Clear();
            (isValid ? _validCredentials : _invalidCredentials).Add(digest);
        }
    }

    private LoginSource GetOrAddSource(IPAddress address)
    {
        lock (_lock)
        {
            if (_sources.TryGetValue(address, out var source))
                return source;
            if (_sources.Count == MaxSources)
                _sources.Remove(_sources.MinBy(s => s.Value.ScheduleOrder).Key);
            return _sources[address] = new LoginSource($"{address}");
        }
    }
}
