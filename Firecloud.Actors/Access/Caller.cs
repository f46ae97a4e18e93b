using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Access;

/// <summary>
/// The identity and rights of a message's sender. Every actor that serves .NET clients authorizes them with this type.
/// </summary>
/// <param name="Principal">The rights of the sender.</param>
/// <param name="Requester">The identity to which the sender's requests and quotas are charged.</param>
internal readonly record struct Caller(Principal Principal, Requester Requester)
{
    private static readonly Principal Local = new(Flow.Local.Principal, AccessLevel.Admin, []);

    /// <summary>Gets a value indicating whether the sender is another member of this cell or of another cell.</summary>
    public bool IsMember => Requester is { Principal: null, IsTrusted: true };

    /// <summary>
    /// Gets the caller's access restrictions, which its client library checks before a transaction locks any key.
    /// </summary>
    public ClientRights Rights => new(Principal.Level == AccessLevel.Read, Principal.Prefixes);

    // Null unless the caller is a backup user.
    private BackupRights? Backup { get; init; }

    /// <summary>Formats a requester's verified IP address and its port for the audit log.</summary>
    public static string DescribeAddress(ActorSystem system, Requester requester) =>
        requester.Address is Address { HasGlobalScope: true } address
            ? $"{UdpTransport.FindPeer(system, address)?.SourceAddress ?? address.Host}:{address.Port}"
            : Local.Name;

    /// <summary>
    /// Identifies the sender of a frame. Returns null if the sender has no session, in which case the frame must be treated as
    /// lost. A refusal would be wrong, because the client may have the rights when it retries in a new session.
    /// </summary>
    public static Caller? Identify(NodeContext node, ActorSystem system, IActorRef sender, Frame frame)
    {
        var address = sender.Path.Address;
        var access = node.Settings.Access;
        var peer = PeerDirectory.For(system).Find(address, frame.MayBeFromClient);
        // If a secret is configured, a member must have used the members' secret. Its address alone proves nothing, because a
        // client can claim a host name before that name becomes a member's.
        if (!access.HasSecret || peer is { Client: null })
        {
            var member = new Requester(address, Principal: null, IsTrusted: true);
            if (node.Peers.IsMemberAddress(address))
                return new Caller(AccessPolicy.Member, member);
            if (node.Peers.IsCellAddress(address))
                return new Caller(AccessPolicy.Member, member with { IsOfOtherCell = true });
        }
        // The dead-letter actor does not count as local, because Akka substitutes it when a remote message has no sender.
        if (address.HasLocalScope && !sender.Equals(system.DeadLetters))
            return new Caller(Local, new Requester(address, Local.Name, IsTrusted: false));
        if (access.ForPeer(peer) is not { } principal)
            return null;
        var name = access.HasSecret ? principal.Name : peer?.SourceAddress ?? principal.Name;
        return new Caller(principal, new Requester(address, name, IsTrusted: peer is { Client: null }))
        {
            Backup = principal.IsBackupUser ? new BackupRights(node.Configuration.Shards, node.Time.UnixMs()) : null,
        };
    }

    /// <summary>Returns the reason why the caller may not perform an action, or null if it may.</summary>
    /// <param name="required">The level that the action requires.</param>
    /// <param name="key">The key that the action accesses, if any.</param>
    public string? GetDenial(AccessLevel required, byte[]? key = null) =>
        required == AccessLevel.Admin && Principal.Level < AccessLevel.Admin
            ? "Admin commands require the members' secret (--secret-file). Nothing was changed."
            : AccessPolicy.Authorize(Principal, required, key) switch
            {
                AccessDecision.Allowed => null,
                AccessDecision.KeyForbidden => DescribeKeyDenial(key),
                _ when Principal.Level == AccessLevel.Status =>
                    $"Permission denied: user {Principal.Name} may only see the status. Grant read or write rights in firecloud.security.users.",
                _ when Principal.Level == AccessLevel.None =>
                    $"Permission denied: the client secret '{Principal.Name}' belongs to no user. "
                        + $"Add \"{Principal.Name} - read|write [PREFIX ...]\" to firecloud.security.users on every node.",
                _ => $"Permission denied: user {Principal.Name} may only read. Grant write rights in firecloud.security.users.",
            };

    /// <summary>
    /// Returns the reason why the caller may not send a request, or null if it may. The caller's key prefixes are checked against
    /// the name of a lock, the collection key of a B-tree page, and each key that a transaction's commit record writes. The
    /// commit record's own key is not checked, because other clients cannot guess it.
    /// </summary>
    public string? GetDenial(Request request)
    {
        if (Backup is not null && BackupRights.IsBackupKey(request.Key))
            return Backup.GetDenial(request.Key, request.Operation);
        if (request.Operation.Kind == OperationKind.DeleteRange)
            return GetDeletionDenial(RangeDeletionCodec.Decode(request.Operation));
        var required = GetRequiredLevel(request);
        if (required == AccessLevel.Admin && BackupRights.IsBackupKey(request.Key) && !Principal.MayBackUp)
            return DescribeBackupDenial();
        var checkedKey =
            Principal.Prefixes.Count == 0 || TransactionKeys.Contains(request.Key) ? null
            : PageKeys.Contains(request.Key.Span) ? DatabaseKeys.TrimPrefix(PageKeys.GetCollectionKey(request.Key.Span)).ToArray()
            : GetKeyOrLockName(request.Key.Bytes);
        return GetDenial(required, checkedKey)
            ?? (FindForbiddenKey(request) is { } key ? DescribeKeyDenial(GetKeyOrLockName(key)) : null);
    }

    /// <summary>Returns the first key of an atomic read or a commit that is outside the caller's prefixes, or null.</summary>
    /// <remarks>Nodes apply the writes of a commit with full rights, so a forged commit could change other users' keys.</remarks>
    public byte[]? FindForbiddenKey(Request request)
    {
        if (Principal.Prefixes.Count == 0)
            return null;
        foreach (var key in (request.Operation as AtomicReadOperation)?.Keys ?? [])
        {
            if (!Principal.CanSeeKey(DatabaseKeys.ToName(key.Bytes)))
                return key.Bytes;
        }
        if (request.DecodeCommit() is not { } commit)
            return null;
        foreach (var key in commit.Writes.Select(write => write.Key).Concat(commit.Reads.Select(read => read.Key)))
        {
            if (!Principal.CanSeeKey(GetKeyOrLockName(key.Bytes)))
                return key.Bytes;
        }
        return null;
    }

    /// <summary>Returns a denial reason if the caller may read none of the keys in an interval, and otherwise null.</summary>
    public string? GetDenial(KeyInterval interval, RangeScope scope) =>
        GetDenial(AccessLevel.Read)
        ?? (
            Principal.Prefixes.Count > 0 && !interval.IsEmpty && scope.GetFirstPart(interval, isReverse: false) is null
                ? DescribeKeyDenial(DatabaseKeys.ToName(interval.Start))
                : null
        );

    /// <summary>Restricts a watch to the keys that the caller may read.</summary>
    /// <param name="request">The watch request. Its filter is narrowed if it selects keys that the caller may not read.</param>
    /// <returns>A denial reason if the caller may read none of the watched keys, and otherwise null.</returns>
    public string? Restrict(ref WatchRequest request)
    {
        var prefix = request.Prefix;
        var principal = Principal;
        var denial = GetDenial(AccessLevel.Read, request.IsExactKey ? GetKeyOrLockName(prefix) : prefix);
        if (denial is null || request.IsExactKey || principal.Level < AccessLevel.Read)
            return denial;
        // Two prefixes are either disjoint or nested, so the intersection consists of the inner prefix of each nested pair.
        var requested = request.Filter.Length > 0 ? request.Filter : [prefix];
        var allowed = principal.Prefixes.Where(own => Array.Exists(requested, other => own.AsSpan().StartsWith(other)));
        byte[][] filter = [.. allowed.Union(requested.Where(principal.CanSeeKey), BytesComparer.Instance)];
        if (filter.Length == 0)
            return denial;
        request = request with { Filter = filter };
        return null;
    }

    private static AccessLevel GetRequiredLevel(Request request) =>
        request.Operation.RequiresAdmin || request.Key == LastBackup.Key ? AccessLevel.Admin
        : request.Operation is { IsRead: true } and not CheckOperation { SettlesKey: true }
        && !TransactionKeys.IsSlot(request.Key.Span)
            ? AccessLevel.Read
        : TransactionKeys.IsBackupList(request.Key) ? AccessLevel.Admin
        : AccessLevel.Write;

    private string? GetDeletionDenial(KeyInterval[] intervals)
    {
        var scope = RangeScope.ForAllDatabases(Principal.Prefixes);
        return GetDenial(AccessLevel.Write)
            ?? (
                Array.Find(intervals, each => !scope.Contains(each)) is { } other
                    ? DescribeKeyDenial(DatabaseKeys.ToName(other.Start))
                    : null
            );
    }

    private string DescribeBackupDenial() =>
        $"Permission denied: user {Principal.Name} may not take backups. Use the members' secret (--secret-file), or the client "
        + "secret of a user that has backup rights in firecloud.security.users on every node.";

    private static byte[] GetKeyOrLockName(byte[] key) =>
        LockNames.BelongsToLock(key) ? KeyNames.Get(key).ToArray() : DatabaseKeys.ToName(key);

    private string DescribeKeyDenial(byte[]? key) =>
        $"Permission denied: {AuditWriter.FormatArgument(key ?? [])} is outside the key prefixes of user {Principal.Name}. "
        + "Use another key, or add a prefix in firecloud.security.users.";
}
