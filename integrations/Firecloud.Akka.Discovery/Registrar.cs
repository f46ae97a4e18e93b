using Firecloud.Client;

namespace Firecloud.Hosting;

/// <summary>
/// Maintains the local node's discovery registration and deletes expired ones (see docs/internals/akka-discovery.md). Calls must
/// not overlap.
/// </summary>
internal sealed class Registrar(IFirecloudClient client, string service, Registration self)
{
    public const int RenewalsPerLease = 10;

    // Once a reader has seen this many versions of a registration, the latest renewal must have started after the reader's first
    // read. Two are not enough, because the second version's write may already have been in flight during that read.
    private const int FreshVersion = 3;

    private Dictionary<string, Observation> _observations = [];
    private EntryVersion _version = EntryVersion.None;
    private bool _isMember;
    private bool _hasExpired;

    public string Service => service;

    /// <summary>
    /// Gets a value indicating whether a starting node may replace the existing Akka cluster, by assuming that members with
    /// expired leases have crashed.
    /// </summary>
    public bool ReplacesCluster { get; init; }

    /// <summary>
    /// Gets a node that stays registered despite its expired lease, because it may be paused or partitioned rather than crashed.
    /// The value is null if there is no such node.
    /// </summary>
    public string? Unresponsive { get; private set; }

    /// <summary>Gets the minimum time from the end of one call of <see cref="RenewAsync"/> to the start of the next.</summary>
    public TimeSpan Interval => self.Lease / RenewalsPerLease;

    /// <summary>
    /// Gets a member of another Akka cluster that took over the service after the local registration expired, or null if there is
    /// none.
    /// </summary>
    public string? ReplacedBy => _observations.FirstOrDefault(o => o.Value.ForeignRenewals >= RenewalsPerLease).Key;

    /// <summary>Renews the local registration.</summary>
    /// <param name="members">The members of the local node's cluster, which is empty until the node has joined.</param>
    /// <param name="expireOthers">Whether to track the other nodes' leases and delete their expired registrations.</param>
    public async Task RenewAsync(IReadOnlyCollection<string> members, bool expireOthers)
    {
        // Clear the observed lease ages until this call succeeds. If it fails, the other nodes may have been unable to renew too,
        // so the timing of their leases must restart.
        var previous = _observations;
        _observations = [];
        Unresponsive = null;
        _isMember |= members.Contains(self.Node);
        await WriteAsync(_isMember).ConfigureAwait(false);
        if (!expireOthers && !_hasExpired)
            return;

        var current = new Dictionary<string, Observation>();
        var hasForeignMember = false;
        var all = await Registration.ReadAllAsync(client, service).ConfigureAwait(false);
        foreach (var (other, version) in all)
        {
            var last = previous.GetValueOrDefault(other.Node);
            var isForeign = _hasExpired && other.IsMember && other.Node != self.Node && !members.Contains(other.Node);
            hasForeignMember |= isForeign;
            current[other.Node] =
                last.Version == version
                    ? last with
                    {
                        Age = last.Age + Interval,
                    }
                    : new Observation(version, TimeSpan.Zero, last.Versions + 1, isForeign ? last.ForeignRenewals + 1 : 0);
        }
        // A node whose IsMember flag is false may still be a member, because it can pause between joining and setting the flag.
        var hasMember = all.Exists(r => r.Value.IsMember);
        var mayLackMark = all.Exists(r =>
            !r.Value.IsMember && !HasOwnEndpoint(r.Value) && current[r.Value.Node].Versions < FreshVersion
        );
        foreach (var (other, version) in all.Where(r => current[r.Value.Node].Age >= r.Value.Lease))
        {
            if (MayExpire(other, members, hasMember, mayLackMark))
                await client.CompareAndDeleteAsync(other.Key(service), version).ConfigureAwait(false);
            else if (members.Count > 0 || !HasOwnEndpoint(other))
                Unresponsive = other.Node;
        }
        _hasExpired &= hasForeignMember;
        _observations = current;
    }

    /// <summary>
    /// Tries to claim the right to form a new Akka cluster by registering the local node as a member. Returns true if it is then
    /// the only registered member.
    /// </summary>
    public async Task<bool> TryClaimAsync()
    {
        // Check before writing, so that a claim that cannot succeed does not obstruct the claims of other nodes.
        if ((await ReadMembersAsync().ConfigureAwait(false)).Any(node => node != self.Node))
            return false;
        // Each claimant writes before it reads, so at least one of two claimants sees the other.
        await WriteAsync(isMember: true).ConfigureAwait(false);
        var members = await ReadMembersAsync().ConfigureAwait(false);
        _isMember = members.SequenceEqual([self.Node]);
        return _isMember;
    }

    /// <summary>Deletes the local registration.</summary>
    /// <param name="members">The members that remain in the local node's cluster.</param>
    public async Task DeregisterAsync(params IReadOnlyCollection<string> members)
    {
        // Set IsMember for nodes that have just joined. Otherwise, the running cluster could be left with no registered member.
        while (
            (await Registration.ReadAllAsync(client, service).ConfigureAwait(false)).Find(LacksMark) is ({ } other, var version)
        )
        {
            var marked = (other with { IsMember = true }).ToJson();
            await client.CompareAndSetAsync(other.Key(service), version, marked).ConfigureAwait(false);
        }
        await client.DeleteAsync(self.Key(service)).ConfigureAwait(false);

        bool LacksMark((Registration Value, EntryVersion) each) => !each.Value.IsMember && members.Contains(each.Value.Node);
    }

    // A timeout cannot distinguish a paused member from a crashed one. A member is known to be gone only if its cluster has
    // removed it, or if another process now listens on its port.
    private bool MayExpire(Registration other, IReadOnlyCollection<string> members, bool hasMember, bool mayLackMark) =>
        members.Count > 0
            ? !members.Contains(other.Node)
            : ReplacesCluster || (other.IsMember ? HasOwnEndpoint(other) && !mayLackMark : HasOwnEndpoint(other) || !hasMember);

    private bool HasOwnEndpoint(Registration other) => (other.Host, other.Port) == (self.Host, self.Port);

    private async Task<IEnumerable<string>> ReadMembersAsync() =>
        (await Registration.ReadAllAsync(client, service).ConfigureAwait(false))
            .Where(r => r.Value.IsMember)
            .Select(r => r.Value.Node);

    // Uses compare-and-set, so that a delayed earlier write cannot overwrite this node's claim to form the cluster.
    private async Task WriteAsync(bool isMember)
    {
        var value = (self with { IsMember = isMember }).ToJson();
        CompareAndSetResult result;
        do
        {
            result = await client.CompareAndSetAsync(self.Key(service), _version, value).ConfigureAwait(false);
            _version = result.Swapped ? result.Version : result.Current?.Version ?? EntryVersion.None;
            _hasExpired |= _isMember && _version.IsNone;
        } while (!result.Swapped);
    }

    private readonly record struct Observation(EntryVersion Version, TimeSpan Age, int Versions, int ForeignRenewals);
}
