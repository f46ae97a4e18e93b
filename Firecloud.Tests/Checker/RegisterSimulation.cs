// Generates histories of any size that are linearizable by construction, or that contain one kind of injected bug.
//
// Simulated clients operate on one atomic map in random order. Each operation takes effect at one instant between its call and
// its return, so the history is linearizable. An operation with an unknown outcome takes effect immediately, later or never. The
// seed determines all random choices.
using Firecloud.TestSupport.Checker;

namespace Firecloud.Tests.Checker;

public enum InjectedBug
{
    None,
    StaleRead,
    NonMonotonicRead,
    GarbageRead,
    LostWrite,
    AppliedTwice,
    AppliedSwapReportsFailure,
    FailedSwapAppliedLater,
    FailedSwapReportsSuccess,
    LostIncrement,
    DoubledIncrement,
    UnknownWriteAppliedTwice,
    SettledWriteApplied,
    RefusedWriteApplied,
    DeleteUndone,
    VersionReused,
    OldVersion,
}

internal sealed record SimulationOptions(int Seed)
{
    public int Operations { get; init; } = 2000;
    public int Clients { get; init; } = 16;
    public int Keys { get; init; } = 10;
    public double UnknownRate { get; init; } = 0.02;
    public bool Versions { get; init; }

    /// <summary>
    /// If true, writes reuse a small set of values, and any operation can target any key. If false, each put writes a unique
    /// value, and increments use separate keys.
    /// </summary>
    public bool FewValues { get; init; }
    public InjectedBug Bug { get; init; }
    public double BugRate { get; init; } = 0.05;
}

internal sealed class RegisterSimulation(SimulationOptions options)
{
    private sealed class Cell
    {
        public string? Value;
        public string? PreviousValue; // The value before the last write.
        public ulong Version;

        // The time at which a get first returned the current value, or Operation.Never if no get has returned it.
        public long FirstReadAt;

        // The session that wrote the current value, while that write is still in progress. Otherwise null.
        public Session? Writer;
    }

    private sealed class Session
    {
        public int Client;
        public Operation? Request;
        public HistoryRecorder.Token? Token;
        public Response? Response;
    }

    private static readonly string[] RepeatingValues = ["a", "b", "1"];
    private readonly Random _random = new(options.Seed);
    private readonly HistoryRecorder _recorder = new();
    private readonly Dictionary<string, Cell> _cells = [];
    private readonly List<Operation> _delayedOperations = [];
    private int _callCount;

    public int InjectedBugCount { get; private set; }

    public IReadOnlyList<Operation> Run()
    {
        var sessions = Enumerable.Range(1, options.Clients).Select(c => new Session { Client = c }).ToList();
        while (_callCount < options.Operations || sessions.Exists(s => s.Request is not null))
        {
            Step(sessions[_random.Next(sessions.Count)]);
            if (_delayedOperations.Count > 0 && _random.Next(20) == 0)
            {
                var i = _random.Next(_delayedOperations.Count);
                Apply(_delayedOperations[i], null);
                _delayedOperations.RemoveAt(i);
            }
            if (_random.Next(50) == 0)
                // This simulates the store rewriting the same value under a new version.
                GetCell(KeyName(_random.Next(options.Keys))).Version++;
        }
        return _recorder.ToHistory();
    }

    private void Step(Session s)
    {
        if (s.Request is null)
        {
            if (_callCount >= options.Operations)
                return;
            _callCount++;
            s.Request = NextRequest(s.Client);
            s.Token = _recorder.Call(s.Request);
        }
        else if (s.Response is null)
            Execute(s);
        else
        {
            if (s.Response.Outcome != Outcome.Unknown || _random.Next(2) == 0)
                _recorder.Return(s.Token!, s.Response);
            var cell = GetCell(s.Request.Key);
            if (cell.Writer == s)
                cell.Writer = null;
            if (s.Request.Kind == OperationKind.Get && s.Response.ValueKnown && s.Response.Value == cell.Value)
            {
                cell.FirstReadAt = Math.Min(cell.FirstReadAt, s.Token!.Operation.Return);
            }
            (s.Request, s.Response) = (null, null);
        }
    }

    private void Execute(Session s)
    {
        var request = s.Request!;
        if (_random.NextDouble() < options.UnknownRate)
        {
            s.Response = Response.Unknown;
            if (TryInject(InjectedBug.UnknownWriteAppliedTwice, request.Kind is OperationKind.Put or OperationKind.Increment))
            {
                Apply(request, null);
                _delayedOperations.Add(request);
            }
            else if (_random.Next(3) is var choice && choice == 0)
                Apply(request, null);
            else if (choice == 1)
            {
                _delayedOperations.Add(request);
                if (
                    !TryInject(
                        InjectedBug.SettledWriteApplied,
                        request.Kind is OperationKind.Put or OperationKind.PutReturningOld
                    )
                )
                    HistoryRecorder.MarkInNetwork(s.Token!);
            }
        }
        else if (_random.NextDouble() < 0.02)
        {
            if (TryInject(InjectedBug.RefusedWriteApplied, request.Kind != OperationKind.Get))
                _delayedOperations.Add(request);
            s.Response = Response.Refused;
        }
        else
        {
            s.Response = Apply(request, s);
            var isPut = request.Kind is OperationKind.Put or OperationKind.PutReturningOld;
            if (TryInject(InjectedBug.AppliedTwice, isPut))
                _delayedOperations.Add(request);
        }
    }

    private bool TryInject(InjectedBug bug, bool isApplicable)
    {
        if (options.Bug != bug || !isApplicable || _random.NextDouble() >= options.BugRate)
            return false;
        InjectedBugCount++;
        return true;
    }

    private string KeyName(int i) => !options.FewValues && i % 4 == 3 ? $"n{i}" : $"k{i}";

    private Cell GetCell(string key) => _cells.TryGetValue(key, out var cell) ? cell : _cells[key] = new Cell();

    private string NewText() => options.FewValues ? RepeatingValues[_random.Next(RepeatingValues.Length)] : $"v{_callCount}";

    private Operation NextRequest(int client)
    {
        var key = KeyName(_random.Next(options.Keys));
        var cell = GetCell(key);
        if (key[0] == 'n')
            return _random.Next(2) == 0 ? Operation.Get(client, key) : Operation.Increment(client, key, 1);
        switch (_random.Next(options.FewValues ? 13 : 12))
        {
            case <= 3:
                return Operation.Get(client, key);
            case <= 5:
                return Operation.Put(client, key, NewText());
            case 6:
                return Operation.PutReturningOld(client, key, NewText());
            case 7:
                return Operation.Delete(client, key);
            case 8:
                return Operation.DeleteReturningOld(client, key);
            case <= 10:
                return Operation.CompareAndSet(client, key, _random.Next(4) == 0 ? cell.PreviousValue : cell.Value, NewText());
            case 11:
                var expected =
                    _random.Next(4) == 0 || cell.Version == 0
                        ? (HistoryVersion?)null
                        : HistoryVersion.Of(Math.Max(1, cell.Version - (ulong)_random.Next(2)));
                return Operation.CompareAndSetByVersion(client, key, expected, NewText());
            default:
                return Operation.Increment(client, key, _random.Next(1, 3));
        }
    }

    /// <summary>
    /// Applies an operation and returns its result. <paramref name="session"/> is the session that receives the result, or null
    /// if the result is discarded.
    /// </summary>
    private Response Apply(Operation o, Session? session)
    {
        var cell = GetCell(o.Key);
        var old = cell.Value;
        switch (o.Kind)
        {
            case OperationKind.Get:
                return Read(cell, session);
            case OperationKind.Put or OperationKind.PutReturningOld:
                if (!TryInject(InjectedBug.LostWrite, session is not null))
                    Write(cell, o.Value, session);
                var oldKnown = o.Kind == OperationKind.PutReturningOld && _random.Next(10) > 0;
                return oldKnown
                    ? Response.WithPreviousValue(old, MaybeReportVersion(cell))
                    : Response.PreviousValueUnknown(MaybeReportVersion(cell));
            case OperationKind.Delete or OperationKind.DeleteReturningOld:
                if (old is not null)
                    Write(cell, null, session);
                if (TryInject(InjectedBug.DeleteUndone, old is not null))
                    _delayedOperations.Add(Operation.Put(o.Client, o.Key, old!));
                if (o.Kind == OperationKind.DeleteReturningOld)
                    return Response.WithPreviousValue(old, MaybeReportVersion(cell));
                return _random.Next(2) == 0
                    ? Response.Written(MaybeReportVersion(cell))
                    : Response.Deleted(old is not null, MaybeReportVersion(cell));
            case OperationKind.Increment:
                return Increment(o, cell, session);
            default:
                return Compare(o, cell, session);
        }
    }

    private void Write(Cell cell, string? value, Session? session)
    {
        (cell.PreviousValue, cell.Value, cell.FirstReadAt, cell.Writer) = (cell.Value, value, Operation.Never, session);
        if (!TryInject(InjectedBug.VersionReused, session is not null && cell.Version > 0))
            cell.Version += (ulong)_random.Next(1, 3);
    }

    private HistoryVersion? MaybeReportVersion(Cell cell) =>
        options.Versions && cell.Version > 0 && _random.Next(8) > 0 ? HistoryVersion.Of(cell.Version) : null;

    private Response Read(Cell cell, Session? session)
    {
        var old = cell.PreviousValue != cell.Value;
        if (TryInject(InjectedBug.StaleRead, old && cell.Writer is null))
            return Response.Read(cell.PreviousValue);
        var newSeenBefore = cell.Writer is not null && session is not null && session.Token!.Operation.Call > cell.FirstReadAt;
        if (TryInject(InjectedBug.NonMonotonicRead, old && newSeenBefore && cell.PreviousValue is not null))
            return Response.Read(cell.PreviousValue);
        if (TryInject(InjectedBug.GarbageRead, true))
            return Response.Read("garbage");
        if (TryInject(InjectedBug.OldVersion, cell.Version > 3))
            return Response.Read(cell.Value, HistoryVersion.Of(cell.Version - 3));
        return Response.Read(cell.Value, MaybeReportVersion(cell));
    }

    private Response Increment(Operation o, Cell cell, Session? session)
    {
        if (!long.TryParse(cell.Value ?? "0", out var old))
            return Response.Refused;
        var factor =
            TryInject(InjectedBug.LostIncrement, session is not null) ? 0
            : TryInject(InjectedBug.DoubledIncrement, true) ? 2
            : 1;
        if (factor > 0)
            Write(cell, $"{old + factor * o.Delta}", session);
        return _random.Next(10) == 0
            ? Response.Written(MaybeReportVersion(cell))
            : Response.Incremented(old + o.Delta, MaybeReportVersion(cell));
    }

    private Response Compare(Operation o, Cell cell, Session? session)
    {
        var matches =
            o.Kind == OperationKind.CompareAndSet ? cell.Value == o.Expected
            : o.ExpectedVersion is { } version ? version == HistoryVersion.Of(cell.Version)
            : cell.Value is null;
        if (!matches)
        {
            if (TryInject(InjectedBug.FailedSwapReportsSuccess, session is not null))
                return Response.Swapped();
            if (TryInject(InjectedBug.FailedSwapAppliedLater, session is not null && o.Value != null))
            {
                _delayedOperations.Add(Operation.Put(o.Client, o.Key, o.Value!));
            }
            return _random.Next(2) == 0
                ? Response.NotSwapped(MaybeReportVersion(cell))
                : Response.NotSwappedWithCurrent(cell.Value, MaybeReportVersion(cell));
        }
        Write(cell, o.Value, session);
        return TryInject(InjectedBug.AppliedSwapReportsFailure, session is not null)
            ? Response.NotSwapped()
            : Response.Swapped(MaybeReportVersion(cell));
    }
}
