// The input of the linearizability checker, which is a history of client requests and their responses.
//
// An Operation is one call by one client on one key, and it has one of three outcomes. Done means that the operation took effect
// exactly once between its call and its return. Refused means that it never takes effect, so the checker ignores it. Unknown
// means that it may take effect after the call, even after the return, or never. Strictness limits how late that can be. A call
// that never returned also counts as Unknown.
//
// A response field that the server did not return must stay unset, and it is then not checked. A guessed value causes false
// violations.
namespace Firecloud.TestSupport.Checker;

/// <summary>The version of a record as seen by a client. Versions are ordered lexicographically by their fields.</summary>
/// <remarks>The default value represents a key without a record and implies nothing about the order of operations.</remarks>
public readonly record struct HistoryVersion(ulong Epoch, ulong Round, ulong Node, ulong Boot, ulong Sequence)
    : IComparable<HistoryVersion>
{
    /// <summary>Creates a version from only a sequence number, for use in tests.</summary>
    public static HistoryVersion Of(ulong sequence) => new(1, 1, 1, 1, sequence);

    public int CompareTo(HistoryVersion other)
    {
        var order = Epoch.CompareTo(other.Epoch);
        if (order == 0)
            order = Round.CompareTo(other.Round);
        if (order == 0)
            order = Node.CompareTo(other.Node);
        if (order == 0)
            order = Boot.CompareTo(other.Boot);
        return order != 0 ? order : Sequence.CompareTo(other.Sequence);
    }

    public static bool operator <(HistoryVersion left, HistoryVersion right) => left.CompareTo(right) < 0;

    public static bool operator >(HistoryVersion left, HistoryVersion right) => left.CompareTo(right) > 0;

    public static bool operator <=(HistoryVersion left, HistoryVersion right) => left.CompareTo(right) <= 0;

    public static bool operator >=(HistoryVersion left, HistoryVersion right) => left.CompareTo(right) >= 0;

    public override string ToString() => $"{Epoch}.{Round}.{Node}.{Boot:x}.{Sequence}";
}

public enum OperationKind
{
    Get,
    Put,
    PutReturningOld,
    Delete,
    DeleteReturningOld,
    CompareAndSet,
    CompareAndSetByVersion,
    Increment,

    /// <summary>Rewrites the current value under a new version. The condition fails if the key is absent.</summary>
    Touch,

    /// <summary>Appends <c>Value</c> to the current value.</summary>
    Append,

    /// <summary>Overwrites the current value with <c>Value</c>, starting at the offset <c>Delta</c>.</summary>
    SetRange,

    /// <summary>
    /// Removes an expired value. If <c>Expected</c> is set, the current value is removed only if it equals <c>Expected</c> or
    /// is the result of incrementing <c>Expected</c>.
    /// </summary>
    Expire,

    /// <summary>
    /// Applies the operation's <c>Function</c> delegate to the current value. <c>Value</c> holds a description of the function.
    /// Only the serializability checker supports this kind.
    /// </summary>
    Function,
}

public enum Outcome
{
    Unknown,
    Done,
    Refused,
}

/// <summary>
/// The response that a client received. Use the factory methods, which set exactly the fields that each kind of response carries.
/// </summary>
public sealed record Response
{
    public static readonly Response Unknown = new();
    public static readonly Response Refused = new() { Outcome = Outcome.Refused };

    public Outcome Outcome { get; init; }

    /// <summary>
    /// Gets the value that the operation read or replaced, or null if the key was absent. The value is meaningful only if
    /// <see cref="ValueKnown"/> is true.
    /// </summary>
    public string? Value { get; init; }
    public bool ValueKnown { get; init; }

    /// <summary>
    /// Gets whether a compare-and-set succeeded or a delete found a value. Null if the response does not include this
    /// information.
    /// </summary>
    public bool? Applied { get; init; }

    /// <summary>Gets the counter value after an increment, or null if the response did not report it.</summary>
    public long? Number { get; init; }

    /// <summary>Gets the version that the operation wrote or read, or null if the response includes no version.</summary>
    public HistoryVersion? Version { get; init; }

    public static Response Read(string? value, HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Value = value,
            ValueKnown = true,
            Version = version,
        };

    /// <summary>
    /// Creates a successful response that carries no value. Plain puts and deletes return such a response, and so does a retry
    /// whose original result is no longer stored.
    /// </summary>
    public static Response Written(HistoryVersion? version = null) => new() { Outcome = Outcome.Done, Version = version };

    public static Response WithPreviousValue(string? previousValue, HistoryVersion? version = null) =>
        Read(previousValue, version);

    public static Response PreviousValueUnknown(HistoryVersion? version = null) => Written(version);

    public static Response Deleted(bool existed, HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Applied = existed,
            Version = version,
        };

    public static Response Swapped(HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Applied = true,
            Version = version,
        };

    /// <summary>Creates the response of a failed compare-and-set that does not report the current value.</summary>
    public static Response NotSwapped(HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Applied = false,
            Version = version,
        };

    /// <summary>
    /// Creates the response of a failed compare-and-set that reports the current value, which is null if the key is absent.
    /// </summary>
    public static Response NotSwappedWithCurrent(string? current, HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Applied = false,
            Value = current,
            ValueKnown = true,
            Version = version,
        };

    public static Response Incremented(long number, HistoryVersion? version = null) =>
        new()
        {
            Outcome = Outcome.Done,
            Number = number,
            Version = version,
        };
}

/// <summary>
/// One client call in a history. The call and return times come from a shared counter, so operation <c>a</c> precedes operation
/// <c>b</c> if and only if <c>a.Return &lt; b.Call</c>.
/// </summary>
public sealed record Operation(int Client, string Key, OperationKind Kind)
{
    public const long Never = long.MaxValue;

    private readonly long? _givenUpAt;
    private readonly Access? _access;

    /// <summary>
    /// Gets the value to store, or null if the operation has none. For a compare-and-set, null deletes the key.
    /// </summary>
    public string? Value { get; init; }

    /// <summary>Gets the value that a compare-and-set by value expects, or null if the key must be absent.</summary>
    public string? Expected { get; init; }

    /// <summary>Gets the version that a compare-and-set by version expects, or null if the key must be absent.</summary>
    public HistoryVersion? ExpectedVersion { get; init; }

    /// <summary>
    /// Gets the function that takes the key's current value and returns the new value and the expected response.
    /// </summary>
    public Func<string?, (string? Value, string? Response)>? Function { get; init; }

    public long Delta { get; init; }
    public long Call { get; init; }
    public long Return { get; init; } = Never;
    public Response Response { get; init; } = Response.Unknown;

    /// <summary>
    /// Gets the time after which other operations settle this one, if its outcome is unknown. The default is
    /// <see cref="Return"/>. Use a later time, or <see cref="Never"/>, for a request that was still in the network.
    /// </summary>
    public long GivenUpAt
    {
        get => _givenUpAt ?? Return;
        init => _givenUpAt = value;
    }

    /// <summary>Gets the access that decides whether the operation settles others. The default follows from the kind.</summary>
    public Access Access
    {
        get => _access ?? (Kind == OperationKind.Get || IsMissedTouch ? Access.Read : Access.Write);
        init => _access = value;
    }

    // A touch stands for GETEX, whose miss is a cache miss.
    private bool IsMissedTouch => Kind == OperationKind.Touch && Response.Applied == false;

    /// <summary>
    /// Gets a value indicating whether the operation definitely took effect between its call and its return. If false, the
    /// operation was refused or its outcome is unknown.
    /// </summary>
    /// <remarks>
    /// This property is false for a completed compare-and-set by version that does not report whether it succeeded. The checker
    /// cannot infer the result, because the store can change a version in the background. Treating the outcome as unknown can
    /// miss a violation but never reports a false one.
    /// </remarks>
    public bool IsCertain =>
        Response.Outcome == Outcome.Done
        && Return != Never
        && !(Kind == OperationKind.CompareAndSetByVersion && Response.Applied is null);

    /// <summary>
    /// Gets the version in the response of a completed operation, or null if the version is missing or is the default value.
    /// </summary>
    public HistoryVersion? ReportedVersion => IsCertain && Response.Version is { } version && version != default ? version : null;

    public static Operation Get(int client, string key) => new(client, key, OperationKind.Get);

    public static Operation Put(int client, string key, string value) => new(client, key, OperationKind.Put) { Value = value };

    public static Operation PutReturningOld(int client, string key, string value) =>
        new(client, key, OperationKind.PutReturningOld) { Value = value };

    public static Operation Delete(int client, string key) => new(client, key, OperationKind.Delete);

    public static Operation DeleteReturningOld(int client, string key) => new(client, key, OperationKind.DeleteReturningOld);

    public static Operation CompareAndSet(int client, string key, string? expected, string? value) =>
        new(client, key, OperationKind.CompareAndSet) { Expected = expected, Value = value };

    public static Operation CompareAndSetByVersion(int client, string key, HistoryVersion? expected, string? value) =>
        new(client, key, OperationKind.CompareAndSetByVersion) { ExpectedVersion = expected, Value = value };

    public static Operation Increment(int client, string key, long delta) =>
        new(client, key, OperationKind.Increment) { Delta = delta };

    /// <summary>Returns a copy of the operation with the given times and response, for hand-written histories.</summary>
    public Operation At(long call, long @return, Response response) =>
        this with
        {
            Call = call,
            Return = @return,
            Response = response,
        };

    /// <summary>Gets a value indicating whether the operation computes its new value from the current value.</summary>
    public bool IsComputed => Kind is OperationKind.Increment or OperationKind.Append or OperationKind.SetRange;

    public override string ToString()
    {
        var returnTime = Return == Never ? "never" : Return.ToString(System.Globalization.CultureInfo.InvariantCulture);
        var bound = Response.Outcome == Outcome.Unknown ? HistoryText.FormatGivenUp(GivenUpAt) : "";
        return $"client {Client} [{Call} .. {returnTime}] {HistoryText.FormatRequest(this)} -> {HistoryText.FormatResponse(this)}"
            + bound;
    }
}
