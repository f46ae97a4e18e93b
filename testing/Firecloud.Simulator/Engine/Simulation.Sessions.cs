namespace Firecloud.Simulator.Engine;

internal sealed partial class Simulation
{
    /// <summary>Discards all messages in transit within a replica group, to simulate the end of its transport sessions.</summary>
    public void DiscardMessagesWithin(SimGroup group)
    {
        var kept = _queue
            .UnorderedItems.Where(item => item.Element.Kind != EventKind.Deliver || !IsWithin(item.Element.From, item.Element.To))
            .ToArray();
        _queue.Clear();
        _queue.EnqueueRange(kept);
        Network.DiscardBuffered(packet => IsWithin(packet.From, packet.To));

        bool IsWithin(int from, int to) =>
            from < NodeCount && to < NodeCount && Nodes[from].Group == group && Nodes[to].Group == group;
    }
}
