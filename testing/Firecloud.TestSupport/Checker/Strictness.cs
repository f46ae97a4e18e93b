// The strict mode of the checkers, which limits how late a write with an unknown outcome may take effect (strict linearizability,
// Aguilera and Frølund 2003).
//
// A completed operation settles an unknown write of its key if it starts after that write was given up. The write then takes
// effect before the operation, or never.
namespace Firecloud.TestSupport.Checker;

/// <summary>Specifies which later operations a write with an unknown outcome must precede if it takes effect.</summary>
public enum Strictness
{
    /// <summary>A write with an unknown outcome may take effect at any time after its call.</summary>
    Off,

    /// <summary>Every write settles, even if it changes nothing.</summary>
    Writes,

    /// <summary>Reads settle too. The store guarantees this only while one member at a time fails.</summary>
    WritesAndReads,
}

/// <summary>The way in which an operation accesses its key, regardless of its result.</summary>
public enum Access
{
    /// <summary>The operation settles nothing. It is not a client's request, or no guarantee covers it.</summary>
    Unsettling,
    Read,
    Write,
}

internal static class StrictnessExtensions
{
    /// <summary>Returns true if the operation settles earlier writes, provided that it has completed.</summary>
    public static bool IsSettling(this Strictness strictness, Operation operation) =>
        operation.Access switch
        {
            Access.Write => strictness != Strictness.Off,
            Access.Read => strictness == Strictness.WritesAndReads,
            _ => false,
        };
}
