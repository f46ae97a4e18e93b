// When the clients together exceed the memory limit, connections are evicted until the usage is within the limit again. The
// victim is the largest connection, at the address with the highest usage, of the user with the highest usage. A user who
// exhausts the memory therefore harms only their own connections, and gains nothing by opening more of them.
//
// Each kind of usage (buffered input, values for pending responses, unread output) is counted in multiples of 64 KiB, rounded
// down. A client that stays below 64 KiB never accesses the shared state.
//
// A client's account is updated by its connection and by the threads that complete its operations. The eviction callback runs on
// a thread pool thread.
using System.Net;

namespace Firecloud.Host.Resp;

/// <summary>Enforces the memory limit that all Redis protocol clients of a node share.</summary>
/// <param name="limit">The memory limit, in bytes.</param>
internal sealed class RespMemory(long limit)
{
    /// <summary>The granularity of memory accounting, in bytes.</summary>
    public const int Step = 64 * 1024;

    private readonly Lock _lock = new();
    private readonly Dictionary<(string User, IPAddress From), HolderGroup> _groups = [];
    private long _bytes;

    /// <summary>Gets the total number of bytes charged to clients, which is a multiple of <see cref="Step"/>.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Adjusts a client's memory usage, and evicts clients if the total then exceeds the limit.</summary>
    /// <param name="holder">The client's memory account.</param>
    /// <param name="bytes">The change in bytes, which is a positive or negative multiple of <see cref="Step"/>.</param>
    internal void Change(RespHolder holder, long bytes)
    {
        lock (_lock)
        {
            if (holder.IsGone)
                return;
            Add(holder, bytes);
            while (bytes > 0 && _bytes > limit)
                CutOff(Greediest());
        }
    }

    /// <summary>Releases all memory that is charged to a disconnected client.</summary>
    internal void Leave(RespHolder holder)
    {
        lock (_lock)
        {
            Forget(holder);
        }
    }

    private RespHolder Greediest() =>
        _groups
            .Values.GroupBy(g => g.Name.User)
            .MaxBy(u => u.Sum(g => g.Bytes))!
            .MaxBy(g => g.Bytes)!
            .Holders.MaxBy(h => h.Bytes)!;

    // An account belongs to a group only while its usage is above zero.
    private void Add(RespHolder holder, long bytes)
    {
        var group = holder.Group ??= GroupOf((holder.User, holder.From));
        _bytes += bytes;
        group.Bytes += bytes;
        holder.Bytes += bytes;
        if (holder.Bytes > 0)
        {
            group.Holders.Add(holder);
            return;
        }
        holder.Group = null;
        group.Holders.Remove(holder);
        if (group.Holders.Count == 0)
            _groups.Remove(group.Name);
    }

    private HolderGroup GroupOf((string User, IPAddress From) name)
    {
        if (!_groups.TryGetValue(name, out var group))
            _groups[name] = group = new HolderGroup(name);
        return group;
    }

    // The memory is released from the total immediately, because the evicted connection frees it shortly afterwards.
    private void CutOff(RespHolder holder)
    {
        holder.IsCut = true;
        Forget(holder);
        // Run the callback on the thread pool, because the caller may be another client's connection or the node's coordinator.
        ThreadPool.UnsafeQueueUserWorkItem(static h => h.OnCut(), holder, preferLocal: false);
    }

    private void Forget(RespHolder holder)
    {
        holder.IsGone = true;
        if (holder.Bytes > 0)
            Add(holder, -holder.Bytes);
    }
}

/// <summary>The memory accounts with nonzero usage that belong to one user at one address.</summary>
/// <param name="name">The user name and client address that identify the group.</param>
internal sealed class HolderGroup((string User, IPAddress From) name)
{
    public (string User, IPAddress From) Name => name;

    /// <summary>The total number of bytes charged to the accounts in this group.</summary>
    public long Bytes { get; set; }

    public HashSet<RespHolder> Holders { get; } = [];
}

/// <summary>Tracks one client's usage of the memory that all clients share.</summary>
/// <param name="memory">The shared memory limit that this account is charged against.</param>
/// <param name="from">The client address, as normalized by <see cref="RespPlaces.GroupOf"/>.</param>
/// <param name="user">A function that returns the name of the client's current user.</param>
/// <param name="onCut">A callback that closes the connection when the client is evicted. It runs on a thread pool thread.</param>
internal sealed class RespHolder(RespMemory memory, IPAddress from, Func<string> user, Action onCut)
{
    // Cleared on disconnect, because the node may reference this account after the connection has closed.
    private Action? _onCut = onCut;
    private volatile bool _isCut;
    private volatile bool _isGone;

    public IPAddress From => from;

    public string User => user();

    /// <summary>
    /// True if the client was evicted to free memory. No further responses may be written to an evicted client.
    /// </summary>
    public bool IsCut
    {
        get => _isCut;
        internal set => _isCut = value;
    }

    /// <summary>True if the client was evicted or has disconnected, so that no more memory can be charged to it.</summary>
    public bool IsGone
    {
        get => _isGone;
        internal set => _isGone = value;
    }

    /// <summary>
    /// The number of bytes charged to this client. Only <see cref="RespMemory"/> accesses this property, under its lock.
    /// </summary>
    internal long Bytes { get; set; }

    /// <summary>
    /// The group that this account is charged to, or null if its usage is zero. Only <see cref="RespMemory"/> accesses this
    /// property.
    /// </summary>
    internal HolderGroup? Group { get; set; }

    /// <summary>Reports that one of the client's buffers has changed in size.</summary>
    /// <param name="before">The previous size of the buffer, in bytes.</param>
    /// <param name="now">The new size of the buffer, in bytes.</param>
    /// <returns>False if the client was evicted or has disconnected, in which case it must not retain more memory.</returns>
    public bool Change(long before, long now)
    {
        var steps = (now / RespMemory.Step) - (before / RespMemory.Step);
        if (steps != 0)
            memory.Change(this, steps * RespMemory.Step);
        return !IsGone;
    }

    /// <summary>
    /// Stores and reports the new size of one of the client's buffers. Only one thread at a time may update a given buffer.
    /// </summary>
    /// <param name="held">The variable that holds the buffer's size. It is set to the new size.</param>
    /// <param name="now">The new size of the buffer, in bytes.</param>
    /// <inheritdoc cref="Change"/>
    public bool Hold(ref long held, long now)
    {
        var before = held;
        held = now;
        return Change(before, now);
    }

    /// <summary>Closes the account and releases its memory after the client has disconnected.</summary>
    public void Leave()
    {
        memory.Leave(this);
        _onCut = null;
    }

    internal void OnCut() => _onCut?.Invoke();
}
