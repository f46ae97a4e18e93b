// Generates the client operations of a simulation run and records their results.
//
// Values are numbers that lie far apart, so that every value can be incremented and an incremented value still identifies the
// original write.
using System.Text;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class Workload(Simulation simulation)
{
    private const int ValueStep = 1000;

    private readonly List<ClientOperation> _operations = [];
    private readonly List<SimCall> _calls = [];
    private readonly List<byte[]> _values = [];
    private readonly List<RecordVersion> _versions = [];
    private readonly SimRandom _random = simulation.Random;
    private readonly int _totalWeight = simulation.Options.Weights.Sum();
    private int _lastEndpoint = -1;
    private int _pendingResubmissions;
    private int _scheduledFinalOperations;
    private ulong _sharedRequestCount;
    private uint _provenEpoch;
    private long _time;

    public IReadOnlyList<ClientOperation> Operations => _operations;

    /// <summary>
    /// Gets a value indicating whether all operations have been submitted and none is pending at a healthy endpoint.
    /// </summary>
    public bool IsFinished => _scheduledFinalOperations == 0 && _pendingResubmissions == 0 && Unfinished is null;

    /// <summary>Gets a call that is still pending at a healthy endpoint, or null if there is none.</summary>
    public SimCall? Unfinished => _calls.Find(c => !c.IsDone && Healthy[c.Endpoint]);

    /// <summary>Gets, for each endpoint, whether it is healthy and must therefore complete its operations.</summary>
    public bool[] Healthy { get; } = new bool[simulation.Endpoints.Length];

    public void Start() => ScheduleNextCall();

    /// <summary>Submits the next random operation and schedules the following one.</summary>
    public void CallNext()
    {
        if (ChooseEndpoint() is { } endpoint)
            Call(endpoint);
        ScheduleNextCall();
    }

    /// <summary>Submits the given operation.</summary>
    public void Call(int endpoint, Key key, Operation operation, int timeoutMs) =>
        Submit(new ClientOperation(_operations.Count, endpoint, key, operation), endpoint, timeoutMs, null);

    /// <summary>Adds an operation to the history that its client has sent, but that no gateway has received yet.</summary>
    public ClientOperation Begin(int endpoint, Key key, Operation operation)
    {
        var clientOperation = new ClientOperation(_operations.Count, endpoint, key, operation) { CalledAt = NextTimestamp() };
        _operations.Add(clientOperation);
        return clientOperation;
    }

    /// <summary>Submits the operation of a client in another process, which cannot cancel it.</summary>
    public void SubmitFor(IRemoteClient client, ClientOperation clientOperation, int timeoutMs) =>
        Submit(clientOperation, clientOperation.Endpoint, timeoutMs, null, new Flow("remote") { Client = client });

    /// <summary>Makes a client give up an operation that has no result yet, without telling the gateway.</summary>
    public void Leave(ClientOperation clientOperation)
    {
        if (clientOperation.HasReturned)
            return;
        clientOperation.Result = OperationResult.Unknown("The client has left.");
        clientOperation.ReturnedAt = NextTimestamp();
        clientOperation.HasClientLeft = true;
    }

    /// <summary>Submits an operation that was scheduled to verify liveness after the cluster healed.</summary>
    public void SubmitFinalOperation(ClientOperation clientOperation)
    {
        _scheduledFinalOperations--;
        if (!Healthy[clientOperation.Endpoint])
            return; // The node has left the cluster since the operation was scheduled.
        Submit(clientOperation.WithIndex(_operations.Count), clientOperation.Endpoint, int.MaxValue / 2, null);
    }

    public void ScheduleFinalOperation(long delay, int endpoint, int key, bool put, bool mustSucceed = true)
    {
        ScheduleFinalOperation(
            delay,
            endpoint,
            simulation.Keys[key],
            put ? Operation.Put(NewValue()) : Operation.Get,
            mustSucceed,
            triesLeft: 5
        );
    }

    private void ScheduleFinalOperation(long delay, int endpoint, Key key, Operation operation, bool mustSucceed, int triesLeft)
    {
        _scheduledFinalOperations++;
        var clientOperation = new ClientOperation(-1, endpoint, key, operation)
        {
            MustSucceed = mustSucceed,
            TriesLeft = triesLeft,
        };
        simulation.Schedule(delay, new SimEvent(EventKind.FinalOperation, endpoint, endpoint, clientOperation, -1));
    }

    /// <summary>Resubmits an operation that has no result yet at a random node, with the same request ID.</summary>
    public void Resubmit(ClientOperation clientOperation)
    {
        _pendingResubmissions--;
        if (clientOperation.HasReturned || ChooseNode() is not { } endpoint)
            return;
        Submit(clientOperation, endpoint, NextTimeoutMs(), clientOperation.SharedRequest);
    }

    public void Cancel(SimCall call)
    {
        if (!call.IsDone && simulation.Endpoints[call.Endpoint].IsUp)
            simulation.Endpoints[call.Endpoint].Cancel(call);
    }

    /// <summary>
    /// Records an epoch that a range read has reported. Later writes use it as a lower bound for their versions, as the writes of
    /// a restore do.
    /// </summary>
    public void OnEpochProven(uint epoch) => _provenEpoch = Math.Max(_provenEpoch, epoch);

    /// <inheritdoc cref="StateInvariants.IsLeaseRunning"/>
    public bool IsLeaseRunning(RequestId request) =>
        _operations.Exists(a =>
            a.HasLease
            && a.Ids.Contains(request)
            && simulation.NowMs < (a.CalledAt >> SimHistory.SequenceBits) + a.Operation.ExpiresAt
        );

    /// <summary>Returns a call that is still in flight, or null if there is none.</summary>
    public SimCall? FindInFlightCall() => _calls.Find(c => !c.IsDone);

    /// <summary>Discards the in-flight calls of a crashed endpoint, because they will never complete.</summary>
    public void OnEndpointCrashed(int endpoint)
    {
        foreach (var call in _calls.Where(c => c.Endpoint == endpoint && !c.IsDone && !c.Operation.IsRead))
            simulation.Undo.OnUnknownOutcome(call.Key, endpoint);
        _calls.RemoveAll(c => c.Endpoint == endpoint && !c.IsDone);
    }

    /// <summary>
    /// Handles the removal of a node from the cluster. Its pending operations are no longer required to complete.
    /// </summary>
    public void OnNodeRemoved(int endpoint)
    {
        Healthy[endpoint] = false;
        foreach (var clientOperation in _operations.Where(a => a.Endpoint == endpoint && !a.HasReturned))
            clientOperation.WasReissued = true;
        OnEndpointCrashed(endpoint);
    }

    public void OnCallCompleted(SimCall call, in OperationResult result)
    {
        var clientOperation = call.ClientOperation;
        // No client receives this refusal, but the checker must still verify that the write has no effect.
        if (clientOperation.HasClientLeft && result.Kind == ResultKind.Refused)
            clientOperation.Result = result;
        if (clientOperation.HasReturned)
            return;
        // If a request was submitted at several nodes, ignore every result except success, because another node may still execute
        // the request.
        if (clientOperation.SharedRequest is not null && result.Kind != ResultKind.Done)
            return;
        (clientOperation.Result, clientOperation.ReturnedAt) = (result, NextTimestamp());
        if (ReturnsWrittenVersion(clientOperation) && result.Version < clientOperation.Floor)
            throw new InvariantViolationException(
                $"{clientOperation}: the write received version {result.Version}, but its version must exceed {clientOperation.Floor}."
            );
        // Retry the operation, because even a healthy cluster can return Unknown or Busy. Unknown occurs if a slow disk sync
        // makes attempts time out and their deduplication entries are then evicted. Busy occurs if too many earlier
        // requests are still pending. An idle gateway sends no heartbeats here, so it can still consider another cell
        // unavailable.
        var isInconclusive =
            result.Kind == ResultKind.Unknown || (simulation.Cells is not null && result.Kind == ResultKind.Refused);
        if (clientOperation is { MustSucceed: true, TriesLeft: > 0 } && (isInconclusive || result.Reason == RefusalCode.Busy))
        {
            var triesLeft = isInconclusive ? clientOperation.TriesLeft - 1 : clientOperation.TriesLeft;
            clientOperation.WasReissued = true;
            var reissued = clientOperation.Operation.IsGet ? clientOperation.Operation : Operation.Put(NewValue());
            ScheduleFinalOperation(
                1 + _random.Next(400),
                clientOperation.Endpoint,
                clientOperation.Key,
                reissued,
                mustSucceed: true,
                triesLeft
            );
        }
        if (result.Kind == ResultKind.Unknown)
            simulation.Undo.OnUnknownOutcome(call.Key, call.Endpoint);
        if (!result.Version.IsNone)
            _versions.Add(result.Version);
        if (result.Value is not null)
            _values.Add(result.Value);
    }

    // Returns true if the operation's result contains the version that the operation wrote.
    private static bool ReturnsWrittenVersion(ClientOperation clientOperation) =>
        clientOperation
            is {
                Operation.Kind: OperationKind.Put,
                Result: { Kind: ResultKind.Done, Version.IsNone: false },
                SharedRequest: null
            };

    private void Call(int endpoint)
    {
        var options = simulation.Options;
        if (options.RangeDeletionRate > 0 && simulation.Endpoints[endpoint].IsUp && _random.Chance(options.RangeDeletionRate))
            SimRangeDeletion.Start(simulation, endpoint, NextTimeoutMs());
        var key = simulation.Keys[_random.Chance(options.HotKeyShare) ? 0 : _random.Next(simulation.Keys.Length)];
        var operation = ChooseOperation(endpoint);
        var resubmits = endpoint < simulation.NodeCount && _random.Chance(options.ResubmitRate);
        var clientOperation = new ClientOperation(_operations.Count, endpoint, key, operation);
        if (resubmits)
        {
            // Use no lower version bound in the pinned shard. The versions that a cell knows in that shard belong to its
            // configuration record, and do not apply to other keys.
            var floor =
                _random.OneIn(2) || key.Shard(options.Shards) == (simulation.Cells is null ? -1 : ClusterMap.PinnedShard)
                    ? RecordVersion.None
                    : simulation.Endpoints[endpoint].Gateway!.GetFloor(key.Shard(options.Shards));
            clientOperation.SharedRequest = (new RequestId(0xC11E47, ++_sharedRequestCount), floor);
            for (var tries = _random.Next(3); tries > 0; tries--)
            {
                _pendingResubmissions++;
                simulation.Schedule(10 + _random.Next(400), new SimEvent(EventKind.Resubmit, 0, endpoint, clientOperation, -1));
            }
        }
        Submit(clientOperation, endpoint, NextTimeoutMs(), clientOperation.SharedRequest);
    }

    private void Submit(
        ClientOperation clientOperation,
        int endpoint,
        int timeout,
        (RequestId Id, RecordVersion Floor)? sharedRequest,
        Flow? flow = null
    )
    {
        if (_operations.Count == clientOperation.Number)
        {
            _operations.Add(clientOperation);
            clientOperation.Floor = new RecordVersion(new Ballot(_provenEpoch, 0, 0, 0), 0);
            clientOperation.CalledAt = NextTimestamp();
        }
        if (!simulation.Endpoints[endpoint].IsUp)
            return;
        var call = new SimCall(simulation, clientOperation, endpoint, timeout)
        {
            RetryOf = sharedRequest,
            Flow = flow ?? Flow.Local,
        };
        _calls.Add(call);
        clientOperation.AddSubmission(call);
        simulation.Log?.Add($"{simulation.NowMs, 7} {clientOperation} submitted at {endpoint}");
        simulation.Endpoints[endpoint].Submit(call);
    }

    private void ScheduleNextCall()
    {
        if (_operations.Count >= simulation.Options.Operations)
        {
            simulation.Schedule(
                _random.Next(simulation.Options.MeanFaultIntervalMs == 0 || simulation.Cells is not null ? 100 : 1000),
                new SimEvent(EventKind.Heal, 0, 0, null, -1)
            );
            return;
        }
        var delay = _random.Next(2 * simulation.Options.MeanCallIntervalMs);
        // Occasionally insert a long pause, so that delayed packets arrive between operations.
        if (_random.OneIn(30))
            delay += _random.Next(simulation.Options.MaxExtraDelayMs);
        simulation.Schedule(delay, new SimEvent(EventKind.Call, 0, 0, null, -1));
    }

    private int NextTimeoutMs() =>
        simulation.Options.MeanTimeoutMs == 0 ? int.MaxValue / 2 : 1 + _random.Next(2 * simulation.Options.MeanTimeoutMs);

    private int? ChooseEndpoint()
    {
        if (_lastEndpoint >= 0 && simulation.Endpoints[_lastEndpoint].IsUp && _random.Chance(simulation.Options.EndpointAffinity))
            return _lastEndpoint;
        var endpoint = _random.Next(simulation.Endpoints.Length);
        if (!simulation.Endpoints[endpoint].IsUp)
            return null;
        return _lastEndpoint = endpoint;
    }

    private int? ChooseNode()
    {
        var node = _random.Next(simulation.NodeCount);
        return simulation.Nodes[node].IsUp ? node : null;
    }

    /// <summary>Returns a strictly increasing history timestamp whose high bits are the virtual time.</summary>
    public long NextTimestamp() => _time = Math.Max(_time + 1, simulation.NowMs << SimHistory.SequenceBits);

    public Operation ChooseOperation(int endpoint)
    {
        if (simulation.Options.CountsExpirations)
            return ChooseLease(LockOperations.Acquire(NewValue())) with { IsLease = false };
        // An isolated node always writes a lease. This exercises the most important case: the next owner finds a lease and cannot
        // tell whether it was chosen.
        if (
            simulation.Options.LeaseRate > 0
            && (simulation.Network.IsIsolated(endpoint) || _random.Chance(simulation.Options.LeaseRate))
        )
            return ChooseLease(_random.OneIn(4) ? LockOperations.Acquire(NewValue()) : Operation.Put(NewValue()));
        if (_random.Chance(simulation.Options.ExpirationRate))
            return ChooseExpiring();
        if (_random.Chance(simulation.Options.UpdateRate))
            return ChooseUpdate();
        var weights = simulation.Options.Weights;
        var draw = _random.Next(_totalWeight);
        var kind = 0;
        while (draw >= weights[kind])
            draw -= weights[kind++];
        return kind switch
        {
            0 => Operation.Get,
            1 => Operation.Put(NewValue()),
            2 => Operation.Put(NewValue(), returnsOld: true),
            3 => Operation.Delete(),
            4 => Operation.Delete(returnsOld: true),
            5 => Operation.CompareAndSet(_random.OneIn(4) ? null : PickRecentValue(), _random.OneIn(8) ? null : NewValue()),
            6 => Operation.CompareAndSet(PickRecentVersion(), _random.OneIn(8) ? null : NewValue()),
            _ => Operation.Increment(1 + _random.Next(9)),
        };
    }

    private Operation ChooseLease(Operation write) =>
        write with
        {
            ExpiresAt = _random.Next(simulation.Options.MaxTimeToLiveMs / 2, simulation.Options.MaxTimeToLiveMs),
            ExpiresFromNow = true,
            IsLease = true,
        };

    private Operation ChooseExpiring()
    {
        var timeToLiveMs = _random.Next(simulation.Options.MaxTimeToLiveMs);
        var expiresAt = simulation.WallMs + timeToLiveMs;
        return _random.Next(6) switch
        {
            5 => Operation.Put(NewValue()) with
            {
                ExpiresAt = 1 + timeToLiveMs,
                ExpiresFromNow = true,
                IsLease = _random.OneIn(2),
            },
            1 when timeToLiveMs % 4 == 0 => Operation.Put(NewValue()).WithSlidingExpiryUntil(expiresAt, 1 + timeToLiveMs),
            0 or 1 => Operation.Put(NewValue()) with { ExpiresAt = expiresAt },
            2 => Operation.Put(NewValue(), returnsOld: true) with { ExpiresAt = expiresAt },
            3 => Operation.FromUpdate(
                new Update
                {
                    If = UpdateCondition.Absent,
                    Change = UpdateChange.Set,
                    Expiry = ExpiryRule.At,
                },
                NewValue(),
                expiresAt
            ),
            _ => Operation.FromUpdate(
                new Update
                {
                    If = UpdateCondition.Present,
                    Change = UpdateChange.Keep,
                    Expiry = ExpiryRule.At,
                    ReturnsNew = true,
                },
                expiresAt: expiresAt
            ),
        };
    }

    // The operand is a single digit, so that the value remains a small number that increments can parse.
    private Operation ChooseUpdate()
    {
        var digit = Encoding.ASCII.GetBytes($"{1 + _random.Next(9)}");
        if (!simulation.Options.UsesByteUpdates)
        {
            return Operation.FromUpdate(
                new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.AddDecimal,
                    ReturnsNew = true,
                },
                digit
            );
        }
        return Operation.FromUpdate(
            _random.OneIn(2)
                ? new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.Append,
                    ReturnsNew = true,
                }
                : new Update
                {
                    If = UpdateCondition.None,
                    Change = UpdateChange.SetRange,
                    Offset = _random.Next(4),
                    ReturnsNew = true,
                },
            digit
        );
    }

    public byte[] NewValue()
    {
        var value = Encoding.ASCII.GetBytes($"{(_values.Count + _operations.Count + 1) * ValueStep + _operations.Count}");
        _values.Add(value);
        return value;
    }

    // Picks one of the three most recent values, because those are the most likely to be the key's current value.
    private byte[]? PickRecentValue() => _values.Count == 0 ? null : _values[Math.Max(0, _values.Count - 1 - _random.Next(3))];

    private RecordVersion PickRecentVersion() =>
        _versions.Count == 0 ? RecordVersion.None : _versions[Math.Max(0, _versions.Count - 1 - _random.Next(3))];
}
