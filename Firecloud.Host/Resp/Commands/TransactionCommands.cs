// TransactionCommands.cs - MULTI, EXEC, DISCARD, WATCH and UNWATCH, for transactions about one key. What comes between MULTI
// and EXEC waits in the session; EXEC reads the key, computes what the commands come to, and writes that on the condition that
// the key is still what was read (KeyTransaction). Where it is not, it computes anew.
using Firecloud.Protocol;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Resp;

/// <summary>A key that must not change before EXEC.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">Its version when WATCH was answered; none for an absent key; null where WATCH was not done.</param>
internal sealed record WatchedKey(Key Key, EntryVersion? Version);

/// <summary>Commands that wait for EXEC.</summary>
internal sealed class QueuedCommands
{
    // Stands for a command that is not run yet: the audit hears of it when it is.
    private static readonly CommandSpec Queued = new("QUEUED", -1, CommandFlags.None) { Summary = "", Group = "" };

    private readonly List<CommandCall> _calls = [];
    private long _bytes;

    /// <summary>How many there are.</summary>
    public int Count => _calls.Count;

    /// <summary>The commands, in the client's order.</summary>
    public IReadOnlyList<CommandCall> Calls => _calls;

    /// <summary>The key that they name; null where none names any.</summary>
    public byte[]? Key { get; private set; }

    /// <summary>A command was refused: EXEC does nothing.</summary>
    public bool IsRefused { get; private set; }

    /// <summary>Adds a command.</summary>
    /// <param name="call">The command.</param>
    /// <param name="error">Why it can't be run at all, or null.</param>
    /// <returns>Its answer for now.</returns>
    public (CommandCall Call, Answer Answer) Add(CommandCall call, string? error)
    {
        error ??= WhyNot(call);
        if (error is not null)
        {
            Refuse(call);
            return (call, writer => writer.Error(error));
        }
        if (!IsRefused)
        {
            _calls.Add(call);
            call.Connection.KeepQueued(_bytes);
        }
        return (call with { Spec = Queued }, writer => writer.Simple("QUEUED"));
    }

    private string? WhyNot(CommandCall call)
    {
        var (spec, settings) = (call.Spec, call.Server.Settings);
        if (spec.Plan is null || call.IsAdmin || spec.Group is "firecloud" or RefusedCommands.Group)
            return $"ERR {spec.Name} can't be part of a transaction.";
        foreach (var key in spec.Keys.Of(call.Arguments))
        {
            Key ??= key;
            if (!Key.AsSpan().SequenceEqual(key))
                return $"ERR {spec.Name} names the key '{RespErrors.Shown(key)}', and the transaction is about '{RespErrors.Shown(Key)}'. Firecloud changes one key at a time: keep what has to change together in one value or one hash.";
        }
        _bytes += call.Arguments.Sum(a => (long)a.Length + RespParser.ArgumentCost);
        return _calls.Count >= settings.MaxPipeline
                ? $"ERR A transaction has at most {settings.MaxPipeline} commands (firecloud.resp.max-pipeline)."
            : _bytes > settings.MaxQueryBytes
                ? $"ERR A transaction has at most {settings.MaxQueryBytes} bytes (firecloud.resp.max-query-buffer)."
            : null;
    }

    private void Refuse(CommandCall call)
    {
        IsRefused = true;
        _calls.Clear();
        call.Connection.KeepQueued(0);
    }
}

/// <summary>Transactions about one key.</summary>
internal static class TransactionCommands
{
    private const string Group = "transactions";
    private static readonly Operation GetWithExpiry = Operation.Get with { ReturnsExpiry = true };

    public static readonly CommandSpec[] All =
    [
        new("MULTI", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Begins a transaction: what follows is done at one moment, by EXEC.",
            Differs =
                "All commands of a transaction name the same key. One that names another is refused, and then EXEC does nothing. So are those that "
                + "take several steps (SCAN, COPY), scripts, and Firecloud's own.",
            Plan = Begin,
        },
        new("EXEC", 1, CommandFlags.None) // the rights are those of its commands
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Runs the transaction: the answers of its commands, or null where the watched key has changed.",
            Differs = "The commands are about one key.",
            Atomicity =
                "All of it: others see the key as it was before or as it is after, and nothing comes between. UNKNOWN is about all of it, too.",
            Run = async call =>
            {
                try
                {
                    return await ExecuteAsync(call);
                }
                finally
                {
                    call.Connection.KeepQueued(0);
                }
            },
        },
        new("DISCARD", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.0.0",
            Summary = "Forgets the transaction.",
            Plan = call => call.Session.Transaction is null ? Fail("ERR DISCARD without MULTI") : Discard(call),
        },
        new("WATCH", -2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.All,
            Summary = "The next EXEC does nothing if the key changes before it.",
            Atomicity = "It takes one key.",
            Differs =
                "One key at a time: another one is refused. A key that is absent both at WATCH and at EXEC has not changed, whatever was there between.",
            Plan = Watch,
        },
        new("UNWATCH", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.2.0",
            Summary = "Forgets what is watched.",
            Plan = call => Forget(call.Session),
        },
    ];

    /// <summary>True for what does not wait for EXEC.</summary>
    public static bool IsRunAtOnce(CommandSpec spec) =>
        spec.Name is "MULTI" or "EXEC" or "DISCARD" or "WATCH" or "RESET" or "QUIT";

    /// <summary>Forgets a transaction, if there is one, and what is watched.</summary>
    public static Answer Discard(CommandCall call)
    {
        call.Session.Transaction = null;
        call.Connection.KeepQueued(0);
        return Forget(call.Session);
    }

    private static Answer Begin(CommandCall call)
    {
        if (call.Session.Transaction is not null)
            return Fail("ERR MULTI calls can not be nested");
        call.Session.Transaction = new QueuedCommands();
        return writer => writer.Ok();
    }

    // When it is answered, as WATCH: what came before it is.
    private static Answer Forget(RespSession session) =>
        writer =>
        {
            session.Watched = null;
            writer.Ok();
        };

    private static Answer Watch(CommandCall call)
    {
        var session = call.Session;
        if (session.Transaction is not null)
            return Fail("ERR WATCH inside MULTI is not allowed");
        var get = call.Submit(call[1], Operation.Get);
        return writer =>
        {
            var isOther = session.Watched is { } before && before.Key != get.Key;
            if (isOther || call.Arguments.Skip(2).Any(key => !key.AsSpan().SequenceEqual(call[1])))
            {
                session.Watched = new WatchedKey(get.Key, null);
                writer.Error("ERR WATCH of several keys: Firecloud watches one at a time. EXEC does nothing until UNWATCH.");
            }
            else if (get.Failure is { } error)
            {
                session.Watched = new WatchedKey(get.Key, null);
                writer.Error(error);
            }
            else
            {
                // Whoever watches it twice means the first time
                session.Watched ??= new WatchedKey(get.Key, get.Result.Version);
                writer.Ok();
            }
        };
    }

    private static async Task<Answer> ExecuteAsync(CommandCall call)
    {
        var (session, settings) = (call.Session, call.Server.Node.Settings);
        var (transaction, watched) = (session.Transaction, session.Watched);
        if (transaction is null)
            return Fail("ERR EXEC without MULTI");
        (session.Transaction, session.Watched, session.Executing) = (null, null, transaction.Calls);
        if (transaction.IsRefused)
            return Fail("EXECABORT Transaction discarded because of previous errors.");
        if (watched is { Version: null })
            return Fail("EXECABORT Transaction discarded: WATCH was not done.");
        foreach (var each in transaction.Calls)
            call.Connection.Pushes.OnReading(each.Spec, each.Arguments);
        var requests = new List<RespRequest>();
        var answers = transaction.Calls.Select(c => (Call: c, Answer: c.Spec.Plan!(c with { Collected = requests }))).ToList();
        var key = requests.Count > 0 ? requests[0].Key : watched?.Key;
        if (key is { } one && watched is not null && one != watched.Key)
            return Fail("EXECABORT Transaction discarded: it is about another key than WATCH was.");
        var instead = key is { } its ? await RunAsync(call, its, requests, watched?.Version) : null;
        return instead ?? (writer => Write(writer, session, answers));
    }

    /// <summary>Runs the operations, and settles their requests.</summary>
    /// <param name="call">EXEC.</param>
    /// <param name="key">Their key.</param>
    /// <param name="requests">The operations.</param>
    /// <param name="watched">The version that the key must have, if it is watched.</param>
    /// <returns>Null where they are done; else what EXEC answers instead.</returns>
    private static async Task<Answer?> RunAsync(CommandCall call, Key key, List<RespRequest> requests, EntryVersion? watched)
    {
        var (node, time) = (call.Server.Node, call.Server.Time);
        var startedMs = time.MonotonicMs();
        for (var seen = await call.RunAsync(key, GetWithExpiry); ; )
        {
            if (seen.Kind != ResultKind.Done)
                return Fail(RespErrors.Of("EXEC", seen));
            if (watched is { } version && version != seen.Version)
                return writer => writer.NullArray();
            var (transaction, bytes) = (new KeyTransaction(seen), 0L);
            foreach (var request in requests)
            {
                request.Settle(transaction.Run(request.Operation, node.Settings.Limits.Value, time.UnixMs()));
                bytes += request.Result.Value?.Length ?? 0;
            }
            if (bytes > call.Server.Settings.MaxOutputBytes)
            {
                return Fail(
                    $"ERR EXEC would answer {bytes} bytes of values; at most {call.Server.Settings.MaxOutputBytes} are kept for one client (firecloud.resp.max-output). Nothing was done."
                );
            }
            if (transaction.Write is not { } write)
                return null;
            var written = await call.RunAsync(key, write);
            if (written is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                return null;
            if (written.Kind != ResultKind.Done)
                return Fail(RespErrors.Of("EXEC", written)); // refused, or perhaps done
            if (time.MonotonicMs() - startedMs > node.Settings.RequestTimeoutMs)
                return Fail("TIMEDOUT EXEC: others change the key all the time. Nothing was done; try again.");
            seen = written is { Kind: ResultKind.Done, ValueKnown: false } ? await call.RunAsync(key, GetWithExpiry) : written;
        }
    }

    private static void Write(RespWriter writer, RespSession session, List<(CommandCall Call, Answer Answer)> answers)
    {
        session.Executing = null;
        writer.Array(answers.Count);
        foreach (var (call, answer) in answers)
        {
            writer.FirstError = null;
            answer(writer);
            call.Server.Audit.Note(call, writer.FirstError);
        }
        writer.FirstError = null;
    }

    private static Answer Fail(string error) => writer => writer.Error(error);
}
