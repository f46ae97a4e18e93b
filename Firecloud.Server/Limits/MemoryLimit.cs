// When the clients together exceed the memory limit, connections are evicted until the usage is within the limit again. Eviction
// selects the user with the highest usage, then that user's address with the highest usage, and then the largest connection from
// that address. A user who exhausts the memory therefore harms only their own connections, and gains nothing by opening more of
// them.
//
// The sum of a client's buffers is rounded down to a multiple of 16 KiB. A client that stays below 16 KiB therefore never takes
// the shared lock. ClientOverhead bounds the memory that is not charged.
using System.Net;

namespace Firecloud.Server.Limits;

/// <summary>Enforces the memory limit that all clients of a server share.</summary>
/// <param name="limit">The memory limit, in bytes.</param>
internal sealed class MemoryLimit(long limit)
{
    /// <summary>The granularity of memory accounting, in bytes.</summary>
    public const int GranularityBytes = 16 * 1024;

    private readonly Lock _lock = new();

    // Both dictionaries contain only nonzero charges.
    private readonly Dictionary<ClientAccount, (Group Group, long Bytes)> _charges = [];
    private readonly Dictionary<(string? User, IPAddress Address), Group> _groups = [];
    private long _bytes;

    /// <summary>Gets the total number of bytes charged to clients.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Charges a client for its current usage, and evicts clients if the total then exceeds the limit.</summary>
    public void Update(ClientAccount account)
    {
        lock (_lock)
        {
            Recharge(account);
            while (_bytes > limit)
            {
                var user = _groups.Values.GroupBy(group => group.Name.User).MaxBy(groups => groups.Sum(group => group.Bytes))!;
                var largest = user.MaxBy(group => group.Bytes)!.Accounts.MaxBy(other => other.Usage)!;
                largest.Evict();
                Recharge(largest); // The connection frees the memory slightly later.
            }
        }
    }

    // The usage is read under the lock, because the threads that changed it can arrive here in any order. The charge follows the
    // connection when it logs in as another user.
    private void Recharge(ClientAccount account)
    {
        var name = (account.User, account.Address);
        var bytes = account.Usage / GranularityBytes * GranularityBytes;
        if (_charges.Remove(account, out var previous))
        {
            previous.Group.Bytes -= previous.Bytes;
            previous.Group.Accounts.Remove(account);
        }
        if (bytes > 0)
        {
            if (!_groups.TryGetValue(name, out var group))
            {
                group = new Group(name);
                _groups[name] = group;
            }
            group.Bytes += bytes;
            group.Accounts.Add(account);
            _charges[account] = (group, bytes);
        }
        if (previous.Group is { Bytes: 0 } empty)
            _groups.Remove(empty.Name);
        _bytes += bytes - previous.Bytes;
    }

    private sealed record Group((string? User, IPAddress Address) Name)
    {
        public long Bytes { get; set; }

        public HashSet<ClientAccount> Accounts { get; } = [];
    }
}
