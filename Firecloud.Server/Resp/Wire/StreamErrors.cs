namespace Firecloud.Server.Resp.Wire;

/// <summary>The errors of the stream commands. They have the texts of Redis, which some libraries match.</summary>
internal static class StreamErrors
{
    public const string InvalidId = "ERR Invalid stream ID specified as stream command argument";
    public const string InvalidStart = "ERR invalid start ID for the interval";
    public const string InvalidEnd = "ERR invalid end ID for the interval";
    public const string TwoStrategies = "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
    public const string NegativeLength = "ERR The MAXLEN argument must be >= 0.";
    public const string NegativeLimit = "ERR The LIMIT argument must be >= 0.";
    public const string LimitWithoutStrategy = "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy";
    public const string NoStrategy = "ERR syntax error, XTRIM must be called with a trimming strategy";
    public const string ExactWithLimit = "ERR syntax error, LIMIT cannot be used without the special ~ option";
    public const string ZeroId = "ERR The ID specified in XADD must be greater than 0-0";
    public const string IdsExhausted = "ERR The stream has exhausted the last possible ID, unable to add more items";
    public const string IdTooLow = "ERR The ID specified in XADD is equal or smaller than the target stream top item";
    public const string Unbalanced = "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.";
    public const string MissingGroup = "ERR Missing GROUP option for XREADGROUP";
    public const string LastIdInGroup =
        "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
        + "specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.";
    public const string NewIdWithoutGroup =
        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";
    public const string InvalidTimeout = "ERR timeout is not an integer or out of range";
    public const string NegativeEntriesRead = "ERR value for ENTRIESREAD must be positive or -1";
    public const string NoStream =
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM "
        + "option to create an empty stream automatically.";
    public const string NegativeEntriesAdded = "ERR entries_added must be positive";
    public const string IdBelowDeleted = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
    public const string IdBelowEntry = "ERR The ID specified in XSETID is smaller than the target stream top item";
    public const string AddedBelowLength = "ERR The entries_added specified in XSETID is smaller than the target stream length";
    public const string InvalidCount = "ERR COUNT must be > 0";
    public const string InvalidIdCount = "ERR Number of IDs must be a positive integer";
    public const string TooFewIds = "ERR The `numids` parameter must match the number of arguments";
    public const string GroupExists = "BUSYGROUP Consumer Group name already exists";

    public static readonly string[] Constant =
    [
        InvalidId,
        InvalidStart,
        InvalidEnd,
        TwoStrategies,
        NegativeLength,
        NegativeLimit,
        LimitWithoutStrategy,
        NoStrategy,
        ExactWithLimit,
        ZeroId,
        IdsExhausted,
        IdTooLow,
        Unbalanced,
        MissingGroup,
        LastIdInGroup,
        NewIdWithoutGroup,
        InvalidTimeout,
        NegativeEntriesRead,
        NoStream,
        NegativeEntriesAdded,
        IdBelowDeleted,
        IdBelowEntry,
        AddedBelowLength,
        InvalidCount,
        InvalidIdCount,
        TooFewIds,
        GroupExists,
    ];

    public static string NoGroup(byte[] key, byte[] group) =>
        $"NOGROUP No such consumer group '{RespErrors.Excerpt(group)}' for key name '{RespErrors.Excerpt(key)}'";

    public static string NoKeyOrGroup(byte[] key, byte[] group) =>
        $"NOGROUP No such key '{RespErrors.Excerpt(key)}' or consumer group '{RespErrors.Excerpt(group)}'";
}
