using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace Firecloud.Protocol.Model;

/// <summary>
/// The exception that is thrown when an internal invariant is violated. It always indicates a bug in Firecloud, never invalid
/// input, and it stops the node.
/// </summary>
internal sealed class InvariantViolationException : Exception
{
    /// <summary>Initializes a new instance with the default message.</summary>
    public InvariantViolationException() { }

    /// <summary>Initializes a new instance with the specified message.</summary>
    /// <param name="message">A description of the expected condition and the actual values.</param>
    public InvariantViolationException(string message)
        : base(message) { }

    /// <summary>Initializes a new instance with the specified message and inner exception.</summary>
    /// <param name="message">A description of the expected condition and the actual values.</param>
    /// <param name="innerException">The exception that caused this exception.</param>
    public InvariantViolationException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>Provides assertions that are also checked in release builds.</summary>
internal static class Invariant
{
    /// <summary>Throws an exception if <paramref name="condition"/> is false.</summary>
    /// <param name="condition">The condition that must be true.</param>
    /// <param name="expression">The source text of the condition, supplied by the compiler.</param>
    /// <exception cref="InvariantViolationException">The condition is false.</exception>
    public static void That(
        [DoesNotReturnIf(false)] bool condition,
        [CallerArgumentExpression(nameof(condition))] string expression = ""
    )
    {
        if (!condition)
            ThrowViolation(expression);
    }

    [DoesNotReturn]
    private static void ThrowViolation(string expression) =>
        throw new InvariantViolationException($"Invariant violated: {expression}. This is a bug in Firecloud. Please report it.");
}
