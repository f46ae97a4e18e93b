namespace Firecloud.Persistence;

/// <summary>
/// Thrown when a write or recovery fails because another incarnation of the persistent actor has changed its event history. Akka
/// stops the actor, and the next incarnation recovers the stored history.
/// </summary>
/// <param name="message">The error message.</param>
public sealed class JournalConflictException(string message) : Exception(message);
