using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;

namespace Firecloud.Simulator.Engine;

/// <summary>Hosts the range readers of one simulated node, as RangeActor does in production.</summary>
internal sealed class SimRangeHost(Simulation simulation, SimNode node)
{
    private const int MaxKeyBytes = 16;
    private const int SnapshotBytes = 1 << 20;

    private readonly RangeReader _reader = new(
        node.Configuration,
        node.Slot,
        MaxKeyBytes,
        simulation.Options.Gateway.QuorumGraceMs,
        simulation.Random,
        simulation.Rules
    );

    private int _reads;

    public bool IsBusy => !_reader.IsIdle || Cells is { IsIdle: false } || !Snapshots.IsIdle;

    // The seeds of the hashes do not affect a run, so they must not consume the random numbers of its schedule.
    private SnapshotReader Snapshots =>
        field ??= new(
            _reader,
            () => (node.Links?.View.Placement ?? node.Configuration.Placement).Map,
            SnapshotBytes,
            new Random(node.Id)
        );

    private CrossCellReader? Cells =>
        field ??= node.Links is { } links
            ? new(_reader, () => links.View, simulation.Options.Gateway.QuorumGraceMs, simulation.Random, simulation.Rules)
            : null;

    /// <summary>
    /// Starts a read. The request and the response pass through the codec but are not delayed, because a short call leaves the
    /// linearizability checker fewer ways to explain a wrong result.
    /// </summary>
    public void OnRequest(RangeRequest request, Action<RangeResponse> respond)
    {
        request = (RangeRequest)simulation.Network.PassThroughCodec(request);
        var scope = request.ReadsReservedKeys ? RangeScope.FromIntervals([LockNames.GetInterval([])]) : RangeScope.Unrestricted;
        var flow = new Flow($"reader {_reads++}");
        if (request.NeedsSnapshot)
            Snapshots.OnRequest(request, scope, new ReplyTarget(respond), flow, node.ClockMs);
        else
            _reader.OnRequest(request, scope, new ReplyTarget(respond), flow, node.ClockMs);
        Flush();
    }

    /// <summary>
    /// Handles a message without checking its epoch, because the range reader itself must reject responses from other epochs.
    /// </summary>
    /// <returns>False if the message is not addressed to the range reader.</returns>
    public bool TryHandle(int from, object message)
    {
        if (message is RangeSlice && simulation.Cells?.Faults.NextRangeDelayMs() is > 0 and var delayMs)
            simulation.DeliverAfter(delayMs, new Packet(from, node.Id, message, node.Configuration.Epoch), node.Incarnation);
        else if (message is RangeSlice slice)
            _reader.OnSlice(slice, node.ClockMs, node.ClusterTime.EarliestMs);
        else if (message is GetCompleted completed)
            _reader.OnGetCompleted(completed.Get, completed.Result, node.ClockMs);
        else if (message is PhaseCompleted phase)
            phase.Reader.OnCompleted(phase.Token);
        else if (message is CellRangeRequest request)
            _reader.OnCellRequest(request, new ReplyTarget(from), new Flow(request.Principal), node.ClockMs);
        else if (message is CellRangeResponse response)
            Cells!.OnResponse(response, node.ClockMs);
        else
            return false;
        Flush();
        return true;
    }

    public void OnViewChanged()
    {
        _reader.SetView(node.Usable & node.Configuration.Votes.AllMembers, node.Avoided, node.ClockMs);
        Flush();
    }

    public void OnConfigurationInstalled()
    {
        _reader.SetConfiguration(node.Configuration, node.ClockMs);
        Flush();
    }

    public void OnTick()
    {
        _reader.OnTick(node.ClockMs, node.ClusterTime.EarliestMs);
        Cells?.OnTick(node.ClockMs);
        Snapshots.OnTick(node.ClockMs);
        Flush();
    }

    private void Flush()
    {
        do Cells?.Poll(node.ClockMs);
        while (Snapshots.Poll(node.ClockMs));
        if (Cells is { } cells)
            FlushCells(cells);
        foreach (var (phase, _, token) in Snapshots.Phases)
        {
            phase.Start(node.Submit, Flow.Local, () =>
            {
                if (token is not null)
                    SendToSelf(new PhaseCompleted(Snapshots, token));
            });
        }
        Snapshots.Phases.Clear();
        foreach (var (member, request) in _reader.SliceRequests)
            node.SendTo(member, request, node.Configuration.Epoch);
        _reader.SliceRequests.Clear();
        foreach (var get in _reader.Gets)
            node.Submit(new PendingGet(this, get) { IsInternal = true });
        _reader.Gets.Clear();
        foreach (var (replyTo, response) in _reader.Responses)
            replyTo.GetAddress<Action<RangeResponse>>()((RangeResponse)simulation.Network.PassThroughCodec(response));
        _reader.Responses.Clear();
        node.EnsureTickingIfBusy();
    }

    private void FlushCells(CrossCellReader cells)
    {
        foreach (var (member, request) in cells.Requests)
            simulation.Network.Send(node.Id, SimGroup.NodeOf(member), request, node.Configuration.Epoch);
        cells.Requests.Clear();
        foreach (var (replyTo, response) in _reader.CellResponses)
            simulation.Network.Send(node.Id, replyTo.GetAddress<int>(), response, node.Configuration.Epoch);
        _reader.CellResponses.Clear();
    }

    private void SendToSelf(object completed) => simulation.Network.Send(node.Id, node.Id, completed, node.Configuration.Epoch);

    private sealed class PendingGet(SimRangeHost host, RangeGet get) : PendingRequest(get.Key, get.Read.KeyRead, get.TimeoutMs)
    {
        public override void Complete(in OperationResult result) => host.SendToSelf(new GetCompleted(get, result));
    }

    private sealed record PhaseCompleted(SnapshotReader Reader, object Token);

    private sealed record GetCompleted(RangeGet Get, OperationResult Result);
}
