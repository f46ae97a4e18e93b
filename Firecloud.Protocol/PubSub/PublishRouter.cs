using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.PubSub;

/// <summary>
/// Exchanges published messages with the members of all cells. Member indexes are unique only within a cell, so each cell has its
/// own outbox and inbox.
/// </summary>
/// <param name="self">The index of the local member in its cell.</param>
/// <param name="boot">The boot ID of the local node.</param>
/// <param name="maxBatchBytes">The approximate maximum size of a batch, in bytes.</param>
/// <param name="maxRetainedBytes">The maximum size of the messages that are kept for the unresponsive members of a cell.</param>
/// <param name="deliver">Passes the messages to the local subscribers.</param>
internal sealed class PublishRouter(int self, ulong boot, int maxBatchBytes, long maxRetainedBytes, MessageDelivery deliver)
{
    private readonly Dictionary<int, CellExchange> _others = [];
    private long _droppedForFormerCells;

    /// <summary>Gets the Pub/Sub outbox and inbox for the local cell.</summary>
    public CellExchange Home { get; } =
        new(new PublishOutbox(self, boot, maxBatchBytes, maxRetainedBytes), new PublishInbox(deliver));

    /// <summary>Gets the Pub/Sub outbox and inbox for each remote cell.</summary>
    public Dictionary<int, CellExchange>.ValueCollection Others => _others.Values;

    /// <inheritdoc cref="PublishOutbox.IsIdle"/>
    public bool IsIdle => Home.Outbox.IsIdle && Others.All(cell => cell.Outbox.IsIdle);

    /// <inheritdoc cref="PublishOutbox.Dropped"/>
    public long Dropped => _droppedForFormerCells + Home.Outbox.Dropped + Others.Sum(cell => cell.Outbox.Dropped);

    /// <summary>Switches to the members and cells of a configuration. Call <see cref="SetLinkStates"/> afterwards.</summary>
    public void SetConfiguration(Configuration configuration)
    {
        Home.Outbox.SetConfiguration(configuration);
        var cells = configuration.Placement.Map.LiveCells.Where(cell => cell.Id != configuration.Placement.Cell).ToArray();
        foreach (var removed in _others.Keys.Except(cells.Select(cell => cell.Id)).ToArray())
        {
            _others.Remove(removed, out var exchange);
            exchange!.Outbox.SetReceivers([]);
            _droppedForFormerCells += exchange.Outbox.Dropped;
        }
        foreach (var cell in cells)
        {
            if (!_others.TryGetValue(cell.Id, out var exchange))
            {
                exchange = new(new PublishOutbox(self, boot, maxBatchBytes, maxRetainedBytes), new PublishInbox(deliver));
                _others[cell.Id] = exchange;
            }
            exchange.Members = cell.Configuration.Members;
            exchange.Outbox.SetReceivers(cell.Configuration.Votes.AllMembers);
        }
    }

    /// <summary>Updates which members of remote cells are reachable and which are suspected.</summary>
    public void SetLinkStates(Func<Member, bool> isReachable, Func<Member, bool> isSuspected, long nowMs)
    {
        foreach (var cell in Others)
            cell.Outbox.SetView(Select(cell.Members, isReachable), Select(cell.Members, isSuspected), nowMs);

        static MemberSet Select(IReadOnlyList<Member> members, Func<Member, bool> predicate) =>
            MemberSet.Of([.. members.Index().Where(m => m.Item != Member.Vacant && predicate(m.Item)).Select(m => m.Index)]);
    }

    /// <summary>
    /// Returns the outbox and inbox for the remote cell that contains the given member, or null if there is none.
    /// </summary>
    public CellExchange? FindOther(Member address) => Others.FirstOrDefault(cell => cell.Members.Any(address.HasSameAddress));

    public void Publish(Publication publication, long nowMs)
    {
        var copies = _others.Count == 0 ? [] : Others.Select(cell => (cell.Outbox, publication.CreateCopy())).ToArray();
        Home.Outbox.Publish(publication, nowMs);
        foreach (var (outbox, copy) in copies)
            outbox.Publish(copy, nowMs);
    }

    /// <inheritdoc cref="PublishOutbox.OnTick"/>
    public void OnTick(long nowMs)
    {
        foreach (var cell in Others.Append(Home))
            cell.Outbox.OnTick(nowMs);
    }
}

/// <summary>The outbox and inbox for exchanging Pub/Sub messages with one cell.</summary>
/// <param name="outbox">The messages that are sent to the cell's members.</param>
/// <param name="inbox">The receiver of each <see cref="PublishBatch"/> from the cell's members.</param>
internal sealed class CellExchange(PublishOutbox outbox, PublishInbox inbox)
{
    public PublishOutbox Outbox => outbox;

    public PublishInbox Inbox => inbox;

    /// <summary>Gets or sets the members by index. The list is empty for the local node's own cell.</summary>
    public IReadOnlyList<Member> Members { get; set; } = [];
}
