// Charges the memory that one client's link uses to the memory budget that all clients share. Each session of the link gets its
// own account in that budget.
namespace Firecloud.Transport.Budgets;

/// <param name="budgets">The shared client budget, or null if no secrets are configured and clients cannot be identified.</param>
internal sealed class LinkBudget(PeerMemoryLimit? budgets)
{
    private ClientGroup? _group;
    private SessionAccount? _account;

    /// <summary>
    /// Gets or sets the group of clients whose memory budget this link uses, or null if the peer is not a client. Only the
    /// receive thread and the thread that removes the link set this property.
    /// </summary>
    public ClientGroup? Group
    {
        get => _group;
        set
        {
            var previous = Interlocked.Exchange(ref _group, value);
            if (previous is not null)
                Interlocked.Decrement(ref previous.LinkCount);
            if (value is not null)
                Interlocked.Increment(ref value.LinkCount);
        }
    }

    /// <summary>Gets the memory account of the current session, or null if the peer is not a client.</summary>
    public IByteAccount? Account => _account;

    /// <summary>Gets the number of bytes that the session has reserved, or 0 if the peer is not a client.</summary>
    public long ReservedBytes => Volatile.Read(ref _account)?.ReservedBytes ?? 0;

    /// <summary>Gets whether the session exceeded its memory budget and must be closed.</summary>
    public bool IsExceeded => Volatile.Read(ref _account) is { IsExceeded: true };

    /// <summary>Gets the reason why a session that <see cref="IsExceeded"/> is closed, for the log.</summary>
    public string CloseReason =>
        Volatile.Read(ref _account)?.OversizedMessage is var (length, limit)
            ? $"it announced a message of {length} bytes, but its rights and firecloud.limits allow at most {limit}"
            : $"the memory budget set by advanced.client-buffers is exhausted and the client uses {ReservedBytes} bytes, "
                + "which exceeds its fair share";

    /// <summary>Opens the memory account for a new session if the peer is a client.</summary>
    public void Open(bool isClient)
    {
        Close();
        if (!isClient || budgets is null || _group is not { } group)
            return;
        _account = new SessionAccount(budgets, group);
        _account.TryReserve(PeerMemoryLimit.SessionBytes);
    }

    /// <summary>Releases the memory budget that a session had reserved. Call this method when the session ends.</summary>
    public void Close()
    {
        _account?.Close();
        _account = null;
    }
}
