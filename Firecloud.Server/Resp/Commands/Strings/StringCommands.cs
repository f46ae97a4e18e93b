using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Keyspace;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements the Redis commands that read and write string values, such as GET and SET.</summary>
internal static class StringCommands
{
    private const string Group = "string";

    private const CommandFlags Write = CommandFlags.Write;
    private const CommandFlags Read = CommandFlags.ReadOnly;
    private const CommandFlags Fast = CommandFlags.Fast;

    private static readonly Update ExpireAndGet = new()
    {
        Change = UpdateChange.Keep,
        Expiry = ExpiryRule.At,
        ReturnsNew = true,
        RequiresString = true,
    };
    private static readonly Update PersistAndGet = ExpiryCommands.RemoveExpiry with { ReturnsNew = true, RequiresString = true };
    private static readonly Update Replace = new()
    {
        Change = UpdateChange.Set,
        Expiry = ExpiryRule.None,
        RequiresString = true,
    };
    private static readonly Update Remove = new() { Change = UpdateChange.Delete, RequiresString = true };

    public static readonly CommandSpec[] All =
    [
        new("GET", 2, Read | Fast)
        {
            Syntax = "key",
            Group = Group,
            Keys = KeyPositions.One,
            Summary = "Returns the value of a key, or null if the key does not exist. The read is linearizable on every node.",
            Plan = call => RespondWithValue(call.Submit(call[1], Operation.Get)),
        },
        new("SET", -3, Write)
        {
            Syntax =
                "key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]",
            Group = Group,
            Keys = KeyPositions.One,
            Summary =
                "Sets the value of a key. The write can be conditional on the key not existing (NX), on the key existing (XX), or on its current value or digest being equal to "
                + "(IFEQ, IFDEQ) or different from (IFNE, IFDNE) the argument. Returns OK, or null if the condition fails. With GET, returns the previous value instead. "
                + "Without EX, PX, EXAT, PXAT or KEEPTTL, the key does not expire.",
            Differences = "Redis has IFEQ, IFNE, IFDEQ and IFDNE only in version 8.4 and later.",
            Plan = Set,
        },
        new("SETEX", 4, Write)
        {
            Syntax = "key seconds value",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets the value of a key and its time to live in seconds, like SET with EX.",
            Plan = call => SetWithExpiry(call, ExpiryFormat.Seconds),
        },
        new("PSETEX", 4, Write)
        {
            Syntax = "key milliseconds value",
            Group = Group,
            Since = "2.6.0",
            Keys = KeyPositions.One,
            Summary = "Sets the value of a key and its time to live in milliseconds, like SET with PX.",
            Plan = call => SetWithExpiry(call, ExpiryFormat.Milliseconds),
        },
        new("GETSET", 3, Write | Fast)
        {
            Syntax = "key value",
            Group = Group,
            Keys = KeyPositions.One,
            Summary = "Sets the value of a key, removes any expiration, and returns the previous value.",
            Plan = call =>
                RespondWithReturnedValue(call.Submit(call[1], Operation.FromUpdate(Replace, call[2]) with { ReturnsOld = true })),
        },
        new("GETDEL", 2, Write | Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary = "Deletes a key and returns its value.",
            Plan = call =>
                RespondWithReturnedValue(call.Submit(call[1], Operation.FromUpdate(Remove) with { ReturnsOld = true })),
        },
        new("GETEX", -2, Write | Fast)
        {
            Syntax = "key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST]",
            Group = Group,
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the value of a key, or null if the key does not exist, and optionally sets or removes (PERSIST) its expiration.",
            Plan = GetEx,
        },
        new("SETNX", 3, Write | Fast)
        {
            Syntax = "key value",
            Group = Group,
            Keys = KeyPositions.One,
            Summary = "Sets the value only if the key does not exist. Returns 1 if the value was set, and 0 otherwise.",
            Plan = call => RespondWithApplied(call.Submit(call[1], Operation.CompareAndSet(null, call[2]))),
        },
        new("DIGEST", 2, Read | Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "8.4.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the XXH3 digest of a value as 16 hexadecimal digits, for use with SET and DELEX. Returns null if the key does not exist.",
            Differences = "Redis has this command only in version 8.4 and later.",
            Plan = Digest,
        },
        new("MGET", -2, Read | Fast)
        {
            Syntax = "key [key …]",
            Group = Group,
            Keys = KeyPositions.All,
            Summary =
                "Returns the values of the given keys, with null for each key that does not exist or does not hold a string.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            MayBeWide = true,
            Plan = MGet,
        },
    ];

    /// <summary>Creates a response that contains the result of a read operation.</summary>
    public static ResponseWriter RespondWithValue(RespRequest get) =>
        RespondTo(get, (writer, get) => writer.Bulk(get.Result.Value));

    private static ResponseWriter Digest(CommandCall call) => RespondTo(call.Submit(call[1], Operation.Get), (writer, get) =>
        {
            if (Update.ComputeDigest(get.Result.Value) is { } digest)
                writer.Bulk(Convert.ToHexStringLower(digest));
            else
                writer.Null();
        });

    /// <summary>
    /// Creates a response that contains the value returned by an update. If the update's condition failed, the response contains
    /// the key's current value.
    /// </summary>
    public static ResponseWriter RespondWithReturnedValue(RespRequest request) => RespondTo(request, WriteValueIfAvailable);

    // Writes the returned value, or an error if the value is unavailable. This can happen after a retry, if the first attempt was
    // applied and the key has since been overwritten.
    private static void WriteValueIfAvailable(RespWriter writer, RespRequest request)
    {
        if (request.Result.ValueKnown)
            writer.Bulk(request.Result.Value);
        else
            writer.Error(RespErrors.ResultUnavailable);
    }

    private static ResponseWriter Set(CommandCall call)
    {
        if (call.Count == 3)
            return Ok(call.Submit(call[1], Operation.Put(call[2])));
        if (SetOptions.TryParse(call, 3, out var error) is not { } options)
            return Fail(error);
        var request = call.Submit(call[1], options.ToOperation(call[2]));
        if (options.ReturnsPreviousValue)
            return options.ConditionImpliesPreviousValue
                ? RespondWithPreviousValue(request, options)
                : RespondWithReturnedValue(request);
        return options.Condition == UpdateCondition.None ? Ok(request) : OkOrNull(request);
    }

    private static ResponseWriter SetWithExpiry(CommandCall call, ExpiryFormat format) =>
        ExpiryTime.Parse(call, 2, format, out var time) is { } argumentError
            ? Fail(argumentError)
            : Ok(call.Submit(call[1], time.ApplyTo(Operation.Put(call[3]))));

    public static ResponseWriter Ok(RespRequest request) => RespondTo(request, (writer, _) => writer.Ok());

    private static ResponseWriter OkOrNull(RespRequest request) => RespondTo(request, (writer, request) =>
        {
            if (request.Applied)
                writer.Ok();
            else
                writer.Null();
        });

    // Creates the response to a conditional SET with the GET option. If the write was applied, the response is the value that
    // the condition required (nil for NX). Otherwise, the response is the current value.
    private static ResponseWriter RespondWithPreviousValue(RespRequest request, SetOptions options) =>
        writer =>
        {
            if (request.Error is { } error)
                writer.Error(error);
            else if (request.Applied)
                writer.Bulk(options.Expected);
            else
                WriteValueIfAvailable(writer, request);
        };

    private static ResponseWriter GetEx(CommandCall call)
    {
        if (call.Count == 2)
            return RespondWithValue(call.Submit(call[1], Operation.Get));
        if (call.Count == 3 && call.Is(2, "PERSIST"))
            return RespondWithReturnedValue(call.Submit(call[1], Operation.FromUpdate(PersistAndGet)));
        if (call.Count != 4 || ExpiryFormat.FromOption(call[2]) is not { } format)
            return Fail(RespErrors.Syntax);
        if (ExpiryTime.Parse(call, 3, format, out var time) is { } argumentError)
            return Fail(argumentError);
        return RespondWithReturnedValue(call.Submit(call[1], time.ApplyTo(Operation.FromUpdate(ExpireAndGet))));
    }

    private static ResponseWriter MGet(CommandCall call)
    {
        var gets = call.Arguments[1..].Select(key => call.Submit(key, Operation.Get)).ToArray();
        return writer =>
        {
            if (FirstError(gets) is { } error)
            {
                writer.Error(error);
                return;
            }
            writer.StreamArray(gets.Length, i => writer.Bulk(gets[i].Error is null ? gets[i].Result.Value : null));
        };
    }
}
