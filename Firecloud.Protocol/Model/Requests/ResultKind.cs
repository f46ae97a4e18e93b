namespace Firecloud.Protocol.Model;

/// <summary>Specifies whether an operation was executed, was refused or has an unknown outcome.</summary>
internal enum ResultKind : byte
{
    /// <summary>The operation was executed, and its result is available.</summary>
    Done = 1,

    /// <summary>The operation was not applied and never will be.</summary>
    Refused = 2,

    /// <summary>The operation may or may not take effect.</summary>
    Unknown = 3,
}
