using Firecloud.Client.Keys;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>Implements the generic Redis key commands, such as DEL and EXISTS, which work on values of any type.</summary>
internal static class KeyCommands
{
    private const string Group = "generic";
    private const string SameObject = "ERR source and destination objects are the same";

    private const CommandFlags Write = CommandFlags.Write;
    private const CommandFlags Read = CommandFlags.ReadOnly;
    private const CommandFlags Fast = CommandFlags.Fast;

    // The delete commands do not fetch the old values, because many large values could exceed the client's memory limit.
    public static readonly CommandSpec[] All =
    [
        new("DEL", -2, Write)
        {
            Syntax = "key [key …]",
            Group = Group,
            Keys = KeyPositions.All,
            Summary = "Deletes the given keys and returns the number of keys that existed.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = Delete,
        },
        new("UNLINK", -2, Write | Fast)
        {
            Syntax = "key [key …]",
            Group = Group,
            Since = "4.0.0",
            Keys = KeyPositions.All,
            Summary = "Deletes the given keys. This command is an alias of DEL.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = Delete,
        },
        new("DELIFEQ", 3, Write | Fast)
        {
            Syntax = "key value",
            Group = Group,
            Since = "9.0.0",
            Keys = KeyPositions.One,
            Summary = "Deletes a key only if it has the given value. Returns 1 if the key was deleted, and 0 otherwise.",
            Differences = "This command comes from Valkey and does not exist in Redis 7.",
            Plan = call => RespondWithApplied(call.Submit(call[1], Operation.CompareAndSet(call[2], null))),
        },
        new("DELEX", -2, Write | Fast)
        {
            Syntax = "key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]",
            Group = Group,
            Since = "8.4.0",
            Keys = KeyPositions.One,
            Summary =
                "Deletes a key if its value or digest equals (IFEQ, IFDEQ) or differs from (IFNE, IFDNE) the argument. Returns 1 if the key was deleted, and 0 otherwise.",
            Differences = "Redis has this command only in version 8.4 and later.",
            Plan = DeleteIf,
        },
        new("EXISTS", -2, Read | Fast)
        {
            Syntax = "key [key …]",
            Group = Group,
            Keys = KeyPositions.All,
            Summary = "Returns how many of the given keys exist. A key that is listed twice is counted twice.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = CountExisting,
        },
        new("TOUCH", -2, Read | Fast)
        {
            Syntax = "key [key …]",
            Group = Group,
            Since = "3.2.1",
            Keys = KeyPositions.All,
            Summary = "Returns how many of the given keys exist, like EXISTS. Like any read, it delays their eviction.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = CountExisting,
        },
        new("TYPE", 2, Read | Fast)
        {
            Syntax = "key",
            Group = Group,
            Keys = KeyPositions.One,
            Summary =
                "Returns the type of a key: `string`, `hash`, `list`, `set`, `zset`, `stream`, or `none` if it does not exist.",
            Plan = Type,
        },
        new("RENAME", 3, Write)
        {
            Syntax = "key newkey",
            Group = Group,
            Keys = new KeyPositions(1, 2, 1),
            Summary = "Renames a key and replaces any value of the new key. The value keeps its type and its expiration.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Plan = call => Rename(call, replace: true),
        },
        new("RENAMENX", 3, Write | Fast)
        {
            Syntax = "key newkey",
            Group = Group,
            Keys = new KeyPositions(1, 2, 1),
            Summary = "Renames a key only if the new key does not exist. Returns 1 if the key was renamed, and 0 otherwise.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Plan = call => Rename(call, replace: false),
        },
        new("COPY", -3, Write)
        {
            Syntax = "source destination [DB index] [REPLACE]",
            Group = Group,
            Since = "6.2.0",
            Keys = new KeyPositions(1, 2, 1),
            Summary =
                "Copies a value and its expiration to another key. Returns 1 on success, and 0 if the source does not exist, or if the destination exists and REPLACE is not given.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Plan = Copy,
        },
        new("MOVE", 3, Write | Fast)
        {
            Syntax = "key index",
            Group = Group,
            Keys = KeyPositions.One,
            Summary =
                "Moves a key to another database. Returns 1 on success, and 0 if the key is missing or already exists there.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Plan = Move,
        },
    ];

    private static ResponseWriter Delete(CommandCall call)
    {
        var keys = call.Count == 2 ? call.Arguments[1..] : call.Arguments.Skip(1).Distinct(BytesComparer.Instance);
        var deletes = keys.Select(key => call.Submit(key, ClientOperations.Delete)).ToArray();
        return writer =>
        {
            if (FirstError(deletes) is { } error)
                writer.Error(error);
            else
                writer.Integer(deletes.Count(d => d.Applied));
        };
    }

    private static ResponseWriter CountExisting(CommandCall call)
    {
        var gets = call.Arguments[1..].Select(key => call.Submit(key, Operation.Get)).ToArray();
        return writer =>
        {
            if (FirstError(gets) is { } error)
                writer.Error(error);
            else
                writer.Integer(gets.Count(g => g.Result.Value is not null));
        };
    }

    private static ResponseWriter Type(CommandCall call) =>
        RespondTo(call.Submit(call[1], Operation.Get), (writer, get) =>
            writer.Simple(get.Result.Value is null ? "none" : ValueKinds.GetName(get.Result.ValueKind))
        );

    private static ResponseWriter DeleteIf(CommandCall call)
    {
        if (call.Count == 2)
            return Delete(call);
        if (call.Count != 4)
            return Fail(RespErrors.WrongArity("delex"));
        if (!ValueComparison.TryParse(call, 2, out var comparison, out var error))
            return Fail(error);
        var delete = call.Submit(
            call[1],
            comparison.ApplyTo(Operation.FromUpdate(new Update { Change = UpdateChange.Delete, RequiresString = true }))
        );
        return writer =>
        {
            if (delete.Failure is { } failure)
                writer.Error(failure);
            else if (delete.Result.Outcome == Outcome.NotANumber)
                writer.Error(RespErrors.WrongType);
            else
                writer.Flag(delete.Applied);
        };
    }

    private static ResponseWriter Rename(CommandCall call, bool replace)
    {
        var (source, put) = call[1].AsSpan().SequenceEqual(call[2])
            ? (call.Submit(call[1], Operation.Get), default(RespRequest))
            : SubmitCopy(call, call[2], call.Database, replace);
        if (put is not null)
            call.SubmitDependent(call[1], () => put.Applied ? ClientOperations.Delete : null);
        return writer =>
        {
            if (source.Failure is { } error)
                writer.Error(error);
            else if (source.Result.Value is null)
                writer.Error("ERR no such key");
            else if (replace)
                writer.Ok();
            else
                writer.Flag(put is { Applied: true });
        };
    }

    private static ResponseWriter Copy(CommandCall call)
    {
        var replace = false;
        long database = call.Database;
        for (var i = 3; i < call.Count; i++)
        {
            if (call.Is(i, "REPLACE"))
            {
                replace = true;
            }
            else if (call.Is(i, "DB") && i + 1 < call.Count)
            {
                if (!call.TryGetInteger(++i, out database))
                    return Fail(RespErrors.NotAnInteger);
                if (DatabaseArguments.Validate(call, database, "Copying to another database") is { } error)
                    return Fail(error);
            }
            else
            {
                return Fail(RespErrors.Syntax);
            }
        }
        if (database == call.Database && call[1].AsSpan().SequenceEqual(call[2]))
            return Fail(SameObject);
        call.WrittenDatabases = [(int)database];
        return RespondWithApplied(SubmitCopy(call, call[2], (int)database, replace).Put);
    }

    private static ResponseWriter Move(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var database))
            return Fail(RespErrors.NotAnInteger);
        if (DatabaseArguments.Validate(call, database, "MOVE") is { } error)
            return Fail(error);
        if (database == call.Database)
            return Fail(SameObject);
        call.WrittenDatabases = [call.Database, (int)database];
        var (_, put) = SubmitCopy(call, call[1], (int)database, replace: false);
        call.SubmitDependent(call[1], () => put.Applied ? ClientOperations.Delete : null);
        return RespondWithApplied(put);
    }

    private static (RespRequest Source, RespRequest Put) SubmitCopy(CommandCall call, byte[] name, int database, bool replace)
    {
        var destination = replace ? null : call.Submit(name, Operation.Get, database);
        Operation? copyTree = null;
        var read = CollectionOperation.Read(null, collection =>
            copyTree = collection is TreeCollection tree ? CollectionOperation.Copy(tree) : null
        );
        var source = call.Submit(call[1], read with { ReturnsExpiry = true });
        return (
            source,
            call.SubmitDependent(
                name,
                () => CreatePut(source.Result)?.WithDeadlineOf(source.Result.ExpiresAt, source.Result.LeaseMs),
                database
            )
        );

        Operation? CreatePut(in OperationResult state) =>
            state.Value is null || destination?.Result.Value is not null ? null
            : ValueKinds.IsTree(state.ValueKind) ? copyTree
            : Operation.Put(state.Value) with { ValueKind = state.ValueKind };
    }
}
