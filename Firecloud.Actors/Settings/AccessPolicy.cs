using System.Text;
using Firecloud.Protocol.Ranges;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;

namespace Firecloud.Actors.Settings;

/// <summary>The rights of a principal, or the rights that an action requires. Each level includes the lower levels.</summary>
internal enum AccessLevel
{
    /// <summary>Allows only health probes and authentication.</summary>
    None,

    /// <summary>Allows access to the status, the metrics and the web page, and the commands PING and INFO.</summary>
    Status,

    /// <summary>Allows reading, scanning and watching keys.</summary>
    Read,

    /// <summary>Allows changing keys.</summary>
    Write,

    /// <summary>Allows membership changes and other administration.</summary>
    Admin,
}

/// <summary>The result of <see cref="AccessPolicy.Authorize"/>.</summary>
internal enum AccessDecision
{
    /// <summary>The action is allowed.</summary>
    Allowed,

    /// <summary>The action requires a credential, and the client has not presented one.</summary>
    Unauthenticated,

    /// <summary>The principal's access level is lower than the action requires.</summary>
    Forbidden,

    /// <summary>The key does not start with any of the prefixes that the principal may access.</summary>
    KeyForbidden,
}

/// <summary>The identity and access rights of a client, regardless of the protocol that it uses.</summary>
/// <param name="Name">The name that appears in the audit log.</param>
/// <param name="Level">The highest level of action that the client may perform.</param>
/// <param name="Prefixes">The prefixes of the keys that the client may access. An empty list allows all keys.</param>
internal sealed record Principal(string Name, AccessLevel Level, IReadOnlyList<byte[]> Prefixes)
{
    /// <summary>True if the client has not authenticated as a user.</summary>
    public bool IsAnonymous { get; init; }

    /// <summary>True if the client may run Lua scripts. A script's commands run with the client's own rights.</summary>
    public bool MayRunScripts { get; init; } = true;

    /// <inheritdoc cref="UserSettings.IsBackupUser"/>
    public bool IsBackupUser { get; init; }

    /// <summary>Gets a value indicating whether the client may take snapshots of all keys.</summary>
    public bool MayBackUp => IsBackupUser || Level == AccessLevel.Admin;

    /// <inheritdoc cref="UserSettings.IsUnordered"/>
    public bool IsUnordered { get; init; }

    /// <summary>Gets the credential with which the client has logged in, or null if its rights never change.</summary>
    public Credential? Credential { get; init; }

    /// <summary>
    /// Gets the key ranges of database 0 that this principal may read. The access level must be checked separately.
    /// </summary>
    public RangeScope Scope { get; } = Prefixes.Count == 0 ? RangeScope.DefaultDatabase : new RangeScope(Prefixes);

    /// <summary>Creates the principal of a configured user.</summary>
    public static Principal From(UserSettings user) =>
        new(user.Name, user.Level, [.. user.Prefixes.Select(Encoding.UTF8.GetBytes)])
        {
            MayRunScripts = user.MayRunScripts,
            IsUnordered = user.IsUnordered,
            IsBackupUser = user.IsBackupUser,
        };

    /// <summary>Returns true if a scan or a notification may reveal the key to this principal.</summary>
    public bool CanSeeKey(byte[] key) => AccessPolicy.Authorize(this, AccessLevel.Read, key) == AccessDecision.Allowed;

    /// <summary>Returns true if the principal may read at least one key with the given prefix.</summary>
    public bool CanSeeAnyKeyWithPrefix(byte[] prefix) =>
        CanSeeKey(prefix) || Prefixes.Any(allowedPrefix => allowedPrefix.AsSpan().StartsWith(prefix) && CanSeeKey(allowedPrefix));

    /// <summary>
    /// Returns this principal with its level capped at Write, for logins without a password. Admin access always requires the
    /// password.
    /// </summary>
    public Principal WithoutAdmin() => Level == AccessLevel.Admin ? this with { Level = AccessLevel.Write } : this;
}

/// <summary>Decides what clients may do. The RESP, HTTP, kv739 and UDP listeners all call <see cref="Authorize"/>.</summary>
internal sealed class AccessPolicy
{
    /// <summary>The error text that explains how to obtain a credential and how to allow anonymous access.</summary>
    public const string Remedy =
        "Log in as a user from firecloud.security.users (firecloud init creates the user admin and writes the file admin-password). "
        + "To add a user, run firecloud new-password FILE and add \"NAME HASH read|write|admin\" to that list. "
        + "To allow access without a login, set firecloud.security.anonymous-access to status, read, write or admin.";

    /// <summary>The principal of the UDP peers that have the members' secret, or of all peers if there is no secret.</summary>
    public static readonly Principal Member = new("members", AccessLevel.Admin, []);

    // The credential for clients that use an unnamed client secret. It applies only if no user list is configured.
    private readonly Credential _defaultClient = new(new Principal(KeyRing.DefaultClientName, AccessLevel.Write, []), null);

    /// <param name="kv739">Whether the kv739 text protocol is enabled, or null if the setting is <c>auto</c>.</param>
    /// <param name="hasSecret">True if a shared secret is configured for the cluster members.</param>
    /// <param name="security">The security settings.</param>
    public AccessPolicy(bool? kv739, bool hasSecret, SecuritySettings security)
    {
        HasSecret = hasSecret;
        Users = new UserTable([]);
        ReplaceUsers(security);
        var level = security.AnonymousLevel ?? (hasSecret ? AccessLevel.None : AccessLevel.Admin);
        Anonymous = new Principal("default", level, []) { IsAnonymous = true };
        TextClient = kv739 switch
        {
            true when security.HasUserList => Anonymous,
            true => Anonymous with { Level = AccessLevel.Write },
            null when !hasSecret => Anonymous,
            _ => null,
        };
    }

    /// <summary>Gets the current users.</summary>
    public UserTable Users { get; }

    /// <summary>True if UDP peers must authenticate with a secret.</summary>
    public bool HasSecret { get; }

    /// <summary>The principal of a RESP or HTTP client that has not logged in.</summary>
    public Principal Anonymous { get; }

    /// <summary>
    /// The principal of clients that use the kv739 text protocol, whose datagrams cannot carry a credential. Null if the kv739
    /// listener is disabled.
    /// </summary>
    public Principal? TextClient { get; }

    /// <summary>Decides whether a client may perform an action.</summary>
    /// <param name="principal">The client, or null if it is unknown.</param>
    /// <param name="required">The level that the action requires.</param>
    /// <param name="key">The key that the action accesses, if any.</param>
    public static AccessDecision Authorize(Principal? principal, AccessLevel required, byte[]? key = null)
    {
        if (required == AccessLevel.None)
            return AccessDecision.Allowed;
        if (principal is null)
            return AccessDecision.Unauthenticated;
        if (principal.Level < required)
            return principal.IsAnonymous ? AccessDecision.Unauthenticated : AccessDecision.Forbidden;
        if (key is null || principal.Prefixes.Count == 0)
            return AccessDecision.Allowed;
        for (var i = 0; i < principal.Prefixes.Count; i++)
        {
            if (key.AsSpan().StartsWith(principal.Prefixes[i]))
                return AccessDecision.Allowed;
        }
        return AccessDecision.KeyForbidden;
    }

    /// <summary>
    /// Returns the principal of a UDP peer. A peer that uses a named client secret gets the rights of the user with that name,
    /// excluding admin rights, or no rights if there is no such user. If the cluster has no secret, peers cannot be
    /// authenticated, so every peer is treated as a member.
    /// </summary>
    /// <param name="peer">The authenticated identity of the peer, or null if the peer has no session.</param>
    public Principal? ForPeer(PeerIdentity? peer) =>
        !HasSecret || peer is { Client: null } ? Member
        : peer is { Client: { } name } ? ForClientSecret(name)
        : null;

    /// <summary>Applies a new list of users to all listeners.</summary>
    public void ReplaceUsers(SecuritySettings security)
    {
        Users.Replace(security.Users);
        if (security.HasUserList)
            _defaultClient.Revoke();
    }

    /// <summary>Returns the principal of the client secret with the given name.</summary>
    public Principal ForClientSecret(string name) =>
        Users.ByName.TryGetValue(name, out var user) ? user.Passwordless.User
        : name == KeyRing.DefaultClientName ? _defaultClient.User
        : new Principal(name, AccessLevel.None, []);
}
