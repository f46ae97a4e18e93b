namespace Firecloud.Testing;

/// <summary>Something can't be run here; the message says what is missing and what to do.</summary>
internal sealed class SetupException(string message) : Exception(message);
