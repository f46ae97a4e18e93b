using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>Creates random collection operations, each with a reference model that is independent of the B-tree code.</summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="type">The type of all collections of the run.</param>
internal sealed class CollectionSteps(Simulation simulation, ValueKind type)
{
    private readonly SimRandom _random = simulation.Random;
    private int _lastElement;

    /// <summary>
    /// Gets fixed collection contents that are written repeatedly, to simulate repeated copies of the same key.
    /// </summary>
    private CollectionState Repeated => field ??= CreateContents();

    private TreeWorkload Workload => simulation.Transactions!.Trees!;

    /// <summary>Creates the history entry for reading a whole collection.</summary>
    public static Checked.Operation ToGet(Key key, string? text) =>
        new(-1, $"{key}", Checked.OperationKind.Get) { Return = 0, Response = Checked.Response.Read(text) };

    /// <summary>Creates the history entry for writing a whole collection.</summary>
    public static Checked.Operation ToPut(Key key, string? text) => new(-1, $"{key}", Checked.OperationKind.Put) { Value = text };

    public CollectionState CreateContents() => new(CreateElements(_random.Next(6, 16)));

    /// <summary>Returns the operations of one command.</summary>
    public CommandStep[] Choose(bool mayWrite)
    {
        var index = _random.OneIn(5) ? 1 : 0;
        var (key, other) = (Workload.Keys[index], Workload.Keys[1 - index]);
        return (mayWrite ? _random.Next(32) : 0) switch
        {
            < 5 => [Read(key)],
            < 16 => [Add(key)],
            < 21 => [Remove(key)],
            < 23 => [Remove(key), Add(other)],
            < 24 => [Add(key), Remove(key), Read(key)],
            < 26 => [Replace(key, () => Repeated)],
            < 27 => Copy(key, other),
            < 28 => [.. Copy(other, key), Overwrite(other, isDelete: true)],
            < 30 => [Overwrite(key, isDelete: !_random.OneIn(4))],
            < 31 => [Add(key), Expire(key)],
            _ => [Expire(key)],
        };
    }

    public CommandStep Read(Key key) => Read(key, _ => { });

    private static CommandStep Overwrite(Key key, bool isDelete) =>
        new(key, isDelete ? Operation.Delete() : Operation.Put([1]))
        {
            ToHistory = _ => ToPut(key, isDelete ? null : CollectionState.WrongType),
        };

    private static CommandStep Edit(
        Key key,
        string description,
        Operation operation,
        Func<OperationResult, string> getReply,
        Func<int[], (int[] Elements, string Reply)> specification
    )
    {
        var call = ToFunction(key, description, text =>
        {
            if (text == CollectionState.WrongType)
                return (text, text);
            var state = CollectionState.Parse(text);
            var (elements, reply) = specification(state.Elements);
            return ((state with { Elements = elements }).Text, reply);
        });
        return new(key, operation)
        {
            ToHistory = result =>
                result.Kind == ResultKind.Done ? call with { Return = 0, Response = GetResponse(result) } : call,
        };

        Checked.Response GetResponse(OperationResult result) =>
            Checked.Response.Read(result.Outcome == Outcome.NotANumber ? CollectionState.WrongType : getReply(result));
    }

    private static Checked.Operation ToFunction(Key key, string description, Func<string?, (string?, string?)> function) =>
        new(-1, $"{key}", Checked.OperationKind.Function) { Value = description, Function = function };

    private static string Format(IEnumerable<int> elements) => string.Join(',', elements);

    private static string GetNumber(OperationResult result) => $"{result.Number}";

    private int[] CreateElements(int count) => [.. Enumerable.Range((_lastElement += count) - count + 1, count)];

    private CommandStep Read(Key key, Action<CollectionState> onRead)
    {
        var members = ArraySegment<CollectionMember>.Empty;
        var read = CollectionOperation.Read(type, collection => members = collection.Select(new CollectionQuery()));
        return new(key, read with { ReturnsExpiry = true })
        {
            ToHistory = result =>
            {
                var isString = result.Outcome == Outcome.NotANumber;
                var state = isString ? new([]) : CollectionState.From(type, members, result.ExpiresAt);
                onRead(state);
                return ToGet(key, isString ? CollectionState.WrongType : state.Text);
            },
        };
    }

    private CommandStep[] Copy(Key source, Key target)
    {
        var copied = new CollectionState([]);
        return [Read(source, state => copied = new(state.Elements)), Replace(target, () => copied)];
    }

    private CommandStep Replace(Key key, Func<CollectionState> getContents)
    {
        return new(key, Create()) { Recreate = Create, ToHistory = _ => ToPut(key, getContents().Text) };

        Operation Create() => CollectionOperation.Replace(type, getContents().ToMembers(type));
    }

    public CommandStep Add(Key key)
    {
        var added = CreateElements(_random.Pick(1, 2, 4, 8));
        var (names, description) = (Array.ConvertAll(added, CollectionState.GetName), $"add {Format(added)}");
        if (type == ValueKind.List)
        {
            var halves = _random.Next(3); // The position is the start, the middle or the end.
            var insert = CollectionOperation.EditList(list => list.Insert(list.Count * halves / 2, names));
            return Edit(key, $"{description} at {halves}/2", insert, GetNumber, old =>
            {
                var position = old.Length * halves / 2;
                return ([.. old[..position], .. added, .. old[position..]], $"{old.Length + added.Length}");
            });
        }
        var add = type switch
        {
            ValueKind.Hash => EditHash(UpdateChange.HashSet, added),
            ValueKind.Set => CollectionEdit.Add(names),
            _ => CollectionEdit.Add(names.Select((name, i) => (name, (double)added[i])), ScoreOptions.None),
        };
        return Edit(key, description, add, GetNumber, old => ([.. old.Union(added).Order()], $"{added.Except(old).Count()}"));
    }

    public CommandStep Remove(Key key)
    {
        if (type is ValueKind.List or ValueKind.SortedSet)
            return Pop(key, _random.Pick(1, 2, 5));
        int[] removed = [.. Enumerable.Range(Math.Max(1, _lastElement - _random.Next(20)), _random.Pick(1, 3, 8))];
        var remove =
            type == ValueKind.Hash
                ? EditHash(UpdateChange.HashRemove, removed)
                : CollectionEdit.Remove(type, removed.Select(CollectionState.GetName));
        return Edit(key, $"remove {Format(removed)}", remove, GetNumber, old =>
            ([.. old.Except(removed)], $"{old.Intersect(removed).Count()}")
        );
    }

    private CommandStep Pop(Key key, int count)
    {
        var query = new CollectionQuery { Order = CollectionOrder.Ascending, Last = count - 1 };
        var popped = ArraySegment<CollectionMember>.Empty;
        var pop =
            type == ValueKind.List
                ? CollectionOperation.EditList(list => list.RemoveRange(0, (popped = list.Select(query)).Count))
                : CollectionEdit.Remove(type, query) with
                {
                    ReturnsOld = true,
                };
        return Edit(key, $"pop {count}", pop, GetReply, old => ([.. old.Skip(count)], Format(old.Take(count))));

        string GetReply(OperationResult result) =>
            Format(
                CollectionState.From(type, type == ValueKind.List ? popped : CollectionValue.Decode(result.Value, type)).Elements
            );
    }

    private Operation EditHash(UpdateChange change, int[] elements) =>
        Operation.FromUpdate(
            new Update { Change = change },
            CollectionValue.Encode(type, new CollectionState(elements).ToMembers(type))
        );

    // Sets an expiration time on a key. The history stores no expiration time for string values, so if the key holds a string,
    // the checker allows any of the key's expirations to delete it.
    private CommandStep Expire(Key key)
    {
        var expiresAt = simulation.WallMs + _random.Next(simulation.Options.MaxTimeToLiveMs);
        var earliestMs = Math.Max(simulation.NowMs, expiresAt - simulation.Options.MaxClockSkewMs - Simulation.StartWallMs);
        var expiration = ToFunction(key, $"reach {expiresAt}", text =>
            (text == CollectionState.WrongType || CollectionState.Parse(text).ExpiresAt == expiresAt ? null : text, null)
        );
        Workload.History.Add(expiration with { Call = earliestMs << SimHistory.SequenceBits });
        var update = new Update
        {
            If = UpdateCondition.Present,
            Change = UpdateChange.Keep,
            Expiry = ExpiryRule.At,
        };
        var call = ToFunction(key, $"expire at {expiresAt}", text =>
            ((CollectionState.Parse(text) with { ExpiresAt = expiresAt }).Text ?? text, null)
        );
        return new(key, Operation.FromUpdate(update, expiresAt: expiresAt)) { ToHistory = _ => call };
    }
}
