using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace Firecloud.Transport.Runtime;

/// <summary>Provides assertions that remain enabled in release builds.</summary>
internal static class Invariant
{
    /// <summary>Throws an exception if <paramref name="condition"/> is false.</summary>
    /// <param name="condition">The condition that must be true.</param>
    /// <param name="expression">The source text of the condition, which the compiler supplies.</param>
    /// <exception cref="UnreachableException">The condition is false.</exception>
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
        throw new UnreachableException(
            $"Invariant violated: {expression}. This is a bug in the Firecloud transport. Please report it."
        );
}
