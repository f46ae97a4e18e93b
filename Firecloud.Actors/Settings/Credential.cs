using System.Diagnostics.CodeAnalysis;

namespace Firecloud.Actors.Settings;

/// <summary>
/// A user's password or passwordless login. A connection keeps its credential to observe changes to the user's rights.
/// </summary>
[SuppressMessage("Design", "CA1001", Justification = "The token source has no timer, and connections use it after revocation.")]
internal sealed class Credential
{
    private readonly CancellationTokenSource _revocation = new();
    private volatile Principal _user;

    public Credential(Principal user, PasswordHash? password)
    {
        _user = user with { Credential = this };
        Password = password;
    }

    /// <summary>Gets the hash of the password, or null for a login with a certificate or a client secret.</summary>
    public PasswordHash? Password { get; }

    /// <summary>Gets the current rights. A revoked credential has none.</summary>
    public Principal User => _user;

    /// <summary>Gets a token that is canceled when the credential is removed or its user loses a right.</summary>
    public CancellationToken Revoked => _revocation.Token;

    /// <summary>Gets a value indicating whether <see cref="Revoked"/> is canceled.</summary>
    public bool IsRevoked => _revocation.IsCancellationRequested;

    /// <summary>Applies the user's new rights. Returns false and changes nothing if the user would lose a right.</summary>
    public bool TryExtend(Principal next)
    {
        var keepsKeys =
            next.Prefixes.Count == 0
            || (
                _user.Prefixes.Count > 0 && _user.Prefixes.All(own => next.Prefixes.Any(other => own.AsSpan().StartsWith(other)))
            );
        if (!keepsKeys || next.Level < _user.Level || (_user.MayRunScripts && !next.MayRunScripts))
            return false;
        _user = next with { Credential = this };
        return true;
    }

    /// <summary>Removes all rights immediately. Connections that use this credential are closed in the background.</summary>
    public void Revoke()
    {
        _user = _user with { Level = AccessLevel.None, IsBackupUser = false };
        _ = _revocation.CancelAsync();
    }
}
