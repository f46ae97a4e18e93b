using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the hash commands that take a FIELDS argument, except for the forms that make a field expire.</summary>
internal static class HashFieldCommands
{
    private const string Fields = "FIELDS numfields field [field …]";
    private const string NoExpiry = "Fields cannot expire, so EX, PX, EXAT and PXAT are refused.";

    private const int NeverExpires = -1;
    private const int NoSuchField = -2;

    private static readonly Update SetFields = new() { Change = UpdateChange.HashSet };

    public static readonly CommandSpec[] All =
    [
        new("HGETDEL", -5, Writes | Fast)
        {
            Syntax = $"key {Fields}",
            Since = "8.0.0",
            Keys = KeyPositions.One,
            Summary = "Removes fields from a hash and returns their values, with null for each field that does not exist.",
            Differences = "Redis has this command only in version 8.0 and later.",
            Plan = GetAndRemove,
        },
        new("HGETEX", -5, Writes | Fast)
        {
            Syntax = $"key [PERSIST] {Fields}",
            Since = "8.0.0",
            Keys = KeyPositions.One,
            Summary = "Acts like HMGET.",
            Differences = NoExpiry,
            Plan = Get,
        },
        new("HSETEX", -6, Writes | Fast)
        {
            Syntax = "key [FNX | FXX] [KEEPTTL] FIELDS numfields field value [field value …]",
            Since = "8.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Sets fields, optionally only if none (FNX) or all (FXX) of them exist. Returns 1 if they were set, and 0 otherwise.",
            Differences = NoExpiry,
            Plan = Set,
        },
        DefineExpiryQuery("HTTL", Reads),
        DefineExpiryQuery("HPTTL", Reads),
        DefineExpiryQuery("HEXPIRETIME", Reads),
        DefineExpiryQuery("HPEXPIRETIME", Reads),
        DefineExpiryQuery("HPERSIST", Writes),
    ];

    private static CommandSpec DefineExpiryQuery(string name, CommandFlags flags) =>
        new(name, -5, flags | Fast)
        {
            Syntax = $"key {Fields}",
            Since = "7.4.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns -1 for each field that exists, which means that it has no expiration, and -2 for each other field.",
            Differences = "Fields cannot expire.",
            Plan = QueryExpiry,
        };

    // Validates a command whose key is followed only by its fields.
    private static string? ValidateFields(CommandCall call) =>
        !call.Is(2, "FIELDS") ? "ERR Mandatory argument FIELDS is missing or not at the right position"
        : !call.TryGetInteger(3, out var count) || count < 1 ? "ERR Number of fields must be a positive integer"
        : count != call.Count - 4 ? "ERR The `numfields` parameter must match the number of arguments"
        : null;

    private static ResponseWriter QueryExpiry(CommandCall call) =>
        ValidateFields(call) is { } error
            ? Fail(error)
            : Read(
                call,
                hash => Array.ConvertAll(hash.Find(call.Arguments[4..]), found => found is null ? NoSuchField : NeverExpires),
                (writer, codes) => writer.StreamArray(codes.Length, i => writer.Integer(codes[i]))
            );

    private static ResponseWriter GetAndRemove(CommandCall call)
    {
        if (ValidateFields(call) is { } error)
            return Fail(error);
        var names = call.Arguments[4..];
        var response = Read(
            call,
            hash => hash.Find(names),
            (writer, found) =>
            {
                var removed = new HashSet<byte[]>(BytesComparer.Instance);
                writer.StreamArray(found.Length, i =>
                    CollectionResponses.WriteFieldValue(writer, removed.Add(names[i]) ? found[i] : null)
                );
            }
        );
        call.Submit(call[1], HashCommands.CreateRemoval(names));
        return response;
    }

    private static ResponseWriter Get(CommandCall call)
    {
        var options = new HashFieldOptions(call, hasValues: false);
        return options.Error is { } error ? Fail(error) : LookUp(call, options.Items, CollectionResponses.WriteFieldValue);
    }

    private static ResponseWriter Set(CommandCall call)
    {
        var options = new HashFieldOptions(call, hasValues: true);
        if (options.Error is { } error)
            return Fail(error);
        (byte[] Name, byte[] Value)[] fields = [.. options.Items.Chunk(2).Select(pair => (pair[0], pair[1]))];
        var write = Operation.FromUpdate(SetFields, HashValue.Encode(fields));
        if (options.MustExist is not { } mustExist)
            return Run(call, write, (writer, _) => writer.Flag(true));
        var names = Array.ConvertAll(fields, field => field.Name);
        var allMatch = false;
        var read = call.Submit(
            call[1],
            CollectionOperation.Read(ValueKind.Hash, hash =>
                allMatch = Array.TrueForAll(hash.Find(names), found => found.HasValue == mustExist)
            )
        );
        // The response needs its own flag, because the read runs again on an empty hash when its results are released.
        var isSet = false;
        call.SubmitDependent(call[1], () =>
        {
            isSet = read.Error is null && allMatch;
            return isSet ? write : null;
        });
        return RespondTo(read, (writer, _) => writer.Flag(isSet));
    }
}
