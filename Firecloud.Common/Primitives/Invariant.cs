using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace Firecloud.Common.Primitives;

/// <summary>
/// The exception that is thrown when an internal invariant is violated. It always indicates a bug in Firecloud, never invalid
/// input, and it stops the node.
/// </summary>
internal sealed class InvariantViolationException(string message) : Exception(message);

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
