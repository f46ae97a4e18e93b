// When the clients together exceed the memory limit, connections are evicted until the usage is within the limit again. Eviction
// selects the user with the highest usage, then that user's address with the highest usage, and then the largest connection from
// that address. A user who exhausts the memory therefore harms only their own connections, and gains nothing by opening more of
// them.
//
// The sum of a client's buffers is rounded down to a multiple of 16 KiB. A client that stays below 16 KiB therefore never takes
// the shared lock. ClientOverhead bounds the memory that is not charged.
//
// A client's account is updated by its connection and by the threads that complete its operations. The eviction callback runs on
// a thread pool thread.
using System.Net;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Enforces the memory limit that all Redis protocol clients of a node share.</summary>
/// <param name="limit">The memory limit, in bytes.</param>
internal sealed class RespMemory(long limit)
{
    /// <summary>The granularity of memory accounting, in bytes.</summary>
    public const int GranularityBytes = 16 * 1024;

    private readonly Lock _lock = new();
    private readonly Dictionary<(string User, IPAddress Address), MemoryAccountGroup> _groups = [];
    private long _bytes;

    /// <summary>
    /// Gets the total number of bytes charged to clients, which is a multiple of <see cref="GranularityBytes"/>.
    /// </summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Charges a client for its current usage, and evicts clients if the total then exceeds the limit.</summary>
    /// <param name="account">The client's memory account.</param>
    internal void Update(ClientMemoryAccount account)
    {
        lock (_lock)
        {
            if (account.IsClosed)
                return;
            // The charge follows the connection when it logs in as another user.
            if (account.Group is { } group && group.Name.User != account.User)
                Add(account, -account.Bytes);
            // The usage is read under the lock, because the threads that changed it can arrive here in any order.
            Add(account, (account.Usage / GranularityBytes * GranularityBytes) - account.Bytes);
            while (_bytes > limit)
                Evict(FindLargestConsumer());
        }
    }

    /// <summary>Releases all memory that is charged to a disconnected client.</summary>
    internal void Release(ClientMemoryAccount account)
    {
        lock (_lock)
        {
            CloseAccount(account);
        }
    }

    private ClientMemoryAccount FindLargestConsumer() =>
        _groups
            .Values.GroupBy(g => g.Name.User)
            .MaxBy(u => u.Sum(g => g.Bytes))!
            .MaxBy(g => g.Bytes)!
            .Accounts.MaxBy(h => h.Bytes)!;

    // Adds bytes to a client's memory usage. Clients are grouped by user and IP address, and a client leaves its group when its
    // usage drops to zero.
    private void Add(ClientMemoryAccount account, long bytes)
    {
        var group = account.Group ??= GetOrAddGroup((account.User, account.Address));
        _bytes += bytes;
        group.Bytes += bytes;
        account.Bytes += bytes;
        if (account.Bytes > 0)
        {
            group.Accounts.Add(account);
            return;
        }
        account.Group = null;
        group.Accounts.Remove(account);
        if (group.Accounts.Count == 0)
            _groups.Remove(group.Name);
    }

    private MemoryAccountGroup GetOrAddGroup((string User, IPAddress Address) name)
    {
        if (!_groups.TryGetValue(name, out var group))
            _groups[name] = group = new MemoryAccountGroup(name);
        return group;
    }

    // Evicts a client. Its usage is subtracted from the total immediately, although the connection frees the memory slightly
    // later.
    private void Evict(ClientMemoryAccount account)
    {
        account.IsEvicted = true;
        CloseAccount(account);
        // Run the callback on the thread pool, because the caller may be another client's connection or the node's coordinator.
        ThreadPool.UnsafeQueueUserWorkItem(static h => h.NotifyEvicted(), account, preferLocal: false);
    }

    private void CloseAccount(ClientMemoryAccount account)
    {
        account.IsClosed = true;
        if (account.Bytes > 0)
            Add(account, -account.Bytes);
    }
}

/// <summary>The memory accounts with nonzero usage that belong to one user at one address.</summary>
/// <param name="name">The user name and client address that identify the group.</param>
internal sealed class MemoryAccountGroup((string User, IPAddress Address) name)
{
    public (string User, IPAddress Address) Name => name;

    /// <summary>The total number of bytes charged to the accounts in this group.</summary>
    public long Bytes { get; set; }

    public HashSet<ClientMemoryAccount> Accounts { get; } = [];
}

/// <summary>Tracks one client's usage of the memory that all clients share.</summary>
/// <param name="memory">The shared memory limit that this account is charged against.</param>
/// <param name="address">The client address, as normalized by <see cref="Shared.ConnectionLimiter.NormalizeAddress"/>.</param>
/// <param name="user">A function that returns the name of the client's current user.</param>
/// <param name="onEvicted">
/// A callback that closes the connection when the client is evicted. It runs on a thread pool thread.
/// </param>
internal sealed class ClientMemoryAccount(RespMemory memory, IPAddress address, Func<string> user, Action onEvicted)
{
    // The eviction callback. It is cleared on disconnect, so that a remaining reference to this account does not keep the closed
    // connection alive.
    private Action? _onEvicted = onEvicted;
    private volatile bool _isEvicted;
    private volatile bool _isClosed;
    private long _usage;

    public IPAddress Address => address;

    public string User => user();

    /// <summary>Gets the exact total size of the client's buffers, in bytes.</summary>
    public long Usage => Math.Max(0, Volatile.Read(ref _usage));

    /// <summary>
    /// True if the client was evicted to free memory. No further responses may be written to an evicted client.
    /// </summary>
    public bool IsEvicted
    {
        get => _isEvicted;
        internal set => _isEvicted = value;
    }

    /// <summary>True if the client was evicted or has disconnected, so that no more memory can be charged to it.</summary>
    public bool IsClosed
    {
        get => _isClosed;
        internal set => _isClosed = value;
    }

    /// <summary>
    /// The number of bytes charged to this client. Only <see cref="RespMemory"/> accesses this property, under its lock.
    /// </summary>
    internal long Bytes { get; set; }

    /// <summary>
    /// The group of accounts with the same user and address, or null if this account uses no memory. Only
    /// <see cref="RespMemory"/> accesses this property.
    /// </summary>
    internal MemoryAccountGroup? Group { get; set; }

    /// <summary>Reports that one of the client's buffers has changed in size.</summary>
    /// <param name="previousBytes">The previous size of the buffer, in bytes.</param>
    /// <param name="currentBytes">The new size of the buffer, in bytes.</param>
    /// <returns>False if the client was evicted or has disconnected, in which case it must not retain more memory.</returns>
    public bool Adjust(long previousBytes, long currentBytes)
    {
        var change = currentBytes - previousBytes;
        if (change == 0)
            return !IsClosed;
        var usage = Interlocked.Add(ref _usage, change);
        if (usage / RespMemory.GranularityBytes != (usage - change) / RespMemory.GranularityBytes)
            memory.Update(this);
        return !IsClosed;
    }

    /// <summary>
    /// Stores and reports the new size of one of the client's buffers. Only one thread at a time may update a given buffer.
    /// </summary>
    /// <param name="trackedBytes">The variable that holds the buffer's size. It is set to the new size.</param>
    /// <param name="currentBytes">The new size of the buffer, in bytes.</param>
    /// <inheritdoc cref="Adjust"/>
    public bool SetUsage(ref long trackedBytes, long currentBytes)
    {
        var previousBytes = trackedBytes;
        trackedBytes = currentBytes;
        return Adjust(previousBytes, currentBytes);
    }

    /// <summary>Closes the account and releases its memory after the client has disconnected.</summary>
    public void Release()
    {
        memory.Release(this);
        _onEvicted = null;
    }

    internal void NotifyEvicted() => _onEvicted?.Invoke();
}
