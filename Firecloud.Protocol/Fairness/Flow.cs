using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Runtime.InteropServices;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// A source of work, such as one connection. Capacity is divided equally among the principals that have work waiting, and each
/// principal's share is divided equally among its flows. A principal therefore gains nothing by opening more connections.
/// </summary>
/// <param name="principal">
/// The name to which the work is charged: a user, a named client, or a network address before the client has logged in.
/// </param>
/// <param name="isUser">False for the background work of a node, for which no client waits.</param>
internal sealed class Flow(string principal, bool isUser = true)
{
    /// <summary>The flow to which a node charges its internal work, such as a membership change.</summary>
    public static readonly Flow Internal = new("(internal)", isUser: false);

    /// <summary>
    /// The flow that is charged when watches read changed keys. It is separate from the internal flow, because clients control
    /// this load.
    /// </summary>
    public static readonly Flow Watches = new("(watches)", isUser: false);

    /// <summary>The flow that is charged for requests from the application in the same process.</summary>
    public static readonly Flow Local = new("(local)");

    private static readonly ConcurrentDictionary<ushort, Flow> ByTag = [];

    private volatile bool _isClosed;

    public string Principal => principal;

    public bool IsUser => isUser;

    /// <summary>Gets the client whose writes stop when it may have left, or null for a caller in this process.</summary>
    public IRemoteClient? Client { get; init; }

    /// <summary>Gets or sets a value indicating whether the flow's reads leave the eviction order of caches unchanged.</summary>
    public bool IsNoTouch { get; set; }

    /// <summary>Gets a hash of <see cref="Principal"/>, which is the same on every member.</summary>
    public ulong PrincipalId { get; } = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(principal.AsSpan()));

    /// <summary>Gets a short form of <see cref="PrincipalId"/> that is never 0. Requests carry it to the shard owner.</summary>
    public ushort PrincipalTag => (ushort)(1 + (PrincipalId % ushort.MaxValue));

    /// <summary>Gets a value indicating whether the work that has not started should be discarded.</summary>
    public bool IsClosed => _isClosed;

    /// <summary>Gets or sets the task that the next transaction waits for, because an earlier one was throttled.</summary>
    public Task Backpressure { get; set; } = Task.CompletedTask;

    /// <summary>Returns the flow for a principal that is known only by its <see cref="PrincipalTag"/>.</summary>
    public static Flow ForTag(ushort tag) => ByTag.GetOrAdd(tag, static tag => new Flow($"(tag {tag})"));

    /// <summary>Returns a new flow of the same principal for the given client.</summary>
    public Flow For(IRemoteClient client) => new(principal) { Client = client, IsNoTouch = IsNoTouch };

    /// <summary>Marks the flow as closed, because its client no longer waits for results. Any thread may call this.</summary>
    public void Close() => _isClosed = true;
}
