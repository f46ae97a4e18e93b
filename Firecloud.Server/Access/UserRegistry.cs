// A generated password is cheap to check and cannot be guessed, so it is accepted before any queue or throttling applies.
//
// The check of a chosen password is deliberately slow. The result is cached for both valid and invalid credentials, so repeated
// logins cause no further work. The cache holds only an HMAC of the credentials, computed with a per-process key.
//
// A cached password succeeds immediately, so even a delay or a refusal can tell the client that its guess was wrong. Guesses are
// counted for their sources: the client's address and, if the client is logged in, its user. A source makes one attempt at a
// time, and an attempt that has its turn runs to completion even if the client leaves. An attacker therefore gains nothing by
// leaving, and a client that has timed out finds the result in the cache when it retries.
using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Server.Limits;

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

    private static readonly PasswordHash GeneratedDecoy = PasswordHash.Generate().Hash;

    private readonly UserTable _users;
    private readonly TimeProvider _time;
    private readonly byte[] _key = RandomNumberGenerator.GetBytes(32);
    private readonly PasswordCheckQueue _checks;
    private readonly Lock _lock = new();
    private readonly ConcurrentDictionary<string, Credential> _validCredentials = [];
    private readonly HashSet<string> _invalidCredentials = [];
    private readonly HashSet<string> _refusedCredentials = [];
    private readonly Dictionary<IPAddress, LoginSource> _sources = [];
    private readonly ConcurrentDictionary<string, LoginSource> _userSources = [];

    /// <param name="users">The configured users.</param>
    /// <param name="time">The clock that measures the delays after failed logins.</param>
    /// <param name="checks">The queue for slow password checks, or null to create one.</param>
    public UserRegistry(UserTable users, TimeProvider time, PasswordCheckQueue? checks = null)
    {
        _users = users;
        _time = time;
        _checks = checks ?? new PasswordCheckQueue();
    }

    /// <summary>True if at least one user is configured.</summary>
    public bool HasUsers => _users.ByName.Count > 0;

    /// <summary>
    /// Returns true if a user with this name exists. If no users are configured, only the user "default" exists.
    /// </summary>
    public bool Contains(string name) => HasUsers ? _users.ByName.ContainsKey(name) : name == "default";

    /// <summary>Returns the name to log for a login. An unknown name is hidden, because it may be a password.</summary>
    public string GetAuditName(string name) => name == "default" || Contains(name) ? name : "(unknown)";

    /// <summary>Returns the rights of a user who logs in without a password, or null if there is no such user.</summary>
    public Principal? Find(string name) => _users.ByName.GetValueOrDefault(name)?.Passwordless.User;

    /// <summary>Authenticates a client by user name and password.</summary>
    /// <param name="name">The user name, as sent in the AUTH command.</param>
    /// <param name="password">The password, which may contain arbitrary bytes.</param>
    /// <param name="clientAddress">The IP address of the client, or null if it is unknown.</param>
    /// <param name="currentUser">The user as whom the client is already logged in, or null.</param>
    /// <param name="audit">Receives the result, even if the client has stopped waiting for it.</param>
    /// <param name="cancellationToken">A token that is canceled when the client stops waiting for the result.</param>
    public Task<LoginResult> LogInAsync(
        string name,
        byte[] password,
        IPAddress? clientAddress,
        Principal? currentUser,
        Action<LoginResult> audit,
        CancellationToken cancellationToken
    )
    {
        return AuthenticateAndAuditAsync().WaitAsync(cancellationToken);

        async Task<LoginResult> AuthenticateAndAuditAsync()
        {
            var login = await AuthenticateAsync(name, password, clientAddress, currentUser, cancellationToken);
            audit(login);
            return login;
        }
    }

    private async Task<LoginResult> AuthenticateAsync(
        string name,
        byte[] password,
        IPAddress? clientAddress,
        Principal? currentUser,
        CancellationToken cancellationToken
    )
    {
        if (password.Length > MaxCredentialLength || name.Length > MaxCredentialLength || !HasUsers)
            return InvalidCredentials(wasVerified: false);
        if (FindGenerated(name, password) is { } principal)
            return new LoginResult(principal, null, WasVerified: true);
        var address = GetOrAddSource(ConnectionLimiter.NormalizeAddress(clientAddress));
        LoginSource[] sources = currentUser is { IsAnonymous: false }
            ? [_userSources.GetOrAdd(currentUser.Name, user => new LoginSource($"user {user}")), address]
            : [address];
        var turns = 0;
        try
        {
            for (; turns < sources.Length; turns++)
                await sources[turns].Turn.WaitAsync(cancellationToken);
            var login = await AttemptAsync(name, password, sources);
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

    // The caller holds the Turn semaphore of each source. The last source is the client's address.
    private async Task<LoginResult> AttemptAsync(string name, byte[] password, LoginSource[] sources)
    {
        var version = _users.Version;
        var passwords = _users.ByName.GetValueOrDefault(name)?.Chosen ?? [];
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
        if (FindCached(digest) is { } cached)
            return new LoginResult(cached, null, WasVerified: true);
        // Failures are cached per version of the user list, because a reload can make a rejected password valid.
        var attempt = $"{version} {digest}";
        lock (_lock)
        {
            // A repeated wrong password is not a new guess, so a client with an outdated password does not lock the user out.
            if (_invalidCredentials.Contains(attempt))
                return isThrottled ? Throttled() : InvalidCredentials(wasVerified: false);
        }
        var check = isThrottled ? null : _checks.TryEnqueueAsync(attempt, sources[^1], () => Verify(digest, password, passwords));
        if (check is null)
        {
            // The refusal reveals a cache miss, so it counts as a guess. The password may be right, so its retries do not count.
            var refusal = isThrottled ? Throttled() : new LoginResult(null, LoginErrors.TooManyLogins, WasVerified: false);
            if (Remember(_refusedCredentials, attempt))
                RecordFailure();
            return refusal;
        }
        if (!await check)
        {
            Remember(_invalidCredentials, attempt);
            RecordFailure();
        }
        return FindCached(digest) is { } user
            ? new LoginResult(user, null, WasVerified: true)
            : InvalidCredentials(wasVerified: true);

        void RecordFailure() => Array.ForEach(sources, source => source.RecordFailure(name, _time.MonotonicMs()));

        LoginResult Throttled() =>
            new(null, LoginErrors.Throttled(slowest.Name, slowest.GetRemainingDelayMs(name, nowMs)), WasVerified: false);
    }

    private static LoginResult InvalidCredentials(bool wasVerified) => new(null, LoginErrors.WrongPassword, wasVerified);

    private Principal? FindGenerated(string name, byte[] password)
    {
        var candidates = _users.ByName.GetValueOrDefault(name)?.Generated ?? [];
        if (candidates.FirstOrDefault(candidate => candidate.Password!.Matches(password)) is { } match)
            return match.User;
        // As in Verify, the duration of a failure must not depend on the user.
        for (var i = candidates.Count; i < UserSettings.MaxPasswords; i++)
            _ = GeneratedDecoy.Matches(password);
        return null;
    }

    private Principal? FindCached(string digest) =>
        _validCredentials.TryGetValue(digest, out var credential) && !credential.IsRevoked ? credential.User : null;

    private bool Verify(string digest, byte[] password, IReadOnlyList<Credential> candidates)
    {
        if (candidates.FirstOrDefault(candidate => candidate.Password!.Matches(password)) is { } match)
        {
            foreach (var outdated in _validCredentials.Where(entry => entry.Value.IsRevoked))
                _validCredentials.TryRemove(outdated);
            _validCredentials[digest] = match;
            return true;
        }
        // Every failure computes the same number of hashes, so that the response time does not reveal which users exist.
        var decoys = _users.ByName.Values.MaxBy(user => user.Chosen.Count)?.Chosen ?? [];
        foreach (var decoy in decoys.Skip(candidates.Count))
            _ = decoy.Password!.Matches(password);
        return false;
    }

    // Returns false if the set already contains the attempt.
    private bool Remember(HashSet<string> attempts, string attempt)
    {
        lock (_lock)
        {
            if (attempts.Count == MaxCachedFailures)
                attempts.Clear();
            return attempts.Add(attempt);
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
            var added = new LoginSource($"{address}");
            _sources[address] = added;
            return added;
        }
    }
}
