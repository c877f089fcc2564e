// A transaction on a client of a `pg.Pool`. BEGIN and COMMIT share their round trips with the statements of `once`.

import type { Query, Session } from "./database.js";

type Answer = { command: string };

interface Client {
  connection?: { stream: { destroy(): void } };
  query(text: string, values?: string[]): Promise<Answer | Answer[]>;
  escapeLiteral(text: string): string;
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

export interface PgPool {
  connect(): Promise<Client>;
}

const ignore = () => {};

export async function inPgTransaction(pool: PgPool, action: (session: Session) => Promise<void>): Promise<void> {
  const session = new PgSession(await pool.connect());
  try {
    await action(session);
    await session.end("COMMIT");
  } catch (error) {
    await session.end("ROLLBACK").catch(() => session.abort());
    throw error;
  }
}

class PgSession implements Session {
  readonly tx: Client;
  #state: "idle" | "open" | "ending" | "released" = "idle";

  constructor(private readonly client: Client) {
    // The running or the next statement reports a lost connection. Without a listener, it would end the process.
    client.on("error", ignore);
    const query = (...values: Parameters<Client["query"]>) =>
      // After an error in one branch of `Promise.all`, the others go on. They must not write outside the transaction.
      this.#state === "open"
        ? client.query(...values)
        : Promise.reject(new Error("the transaction of `once` has ended"));
    this.tx = new Proxy(client, {
      get(target, name) {
        if (name === "query") return query;
        return name === "release" ? ignore : Reflect.get(target, name);
      },
    });
  }

  readonly query: Query = (text, values) => this.tx.query(text, values);

  readonly beginWith: Query = async (text, values) => {
    this.#state = "open";
    return [await this.client.query(`BEGIN; ${this.#withLiterals(text, values)}`)].flat()[1];
  };

  readonly commitWith: Query = async (text, values) => {
    this.#state = "ending";
    const answers = await this.client.query(`${this.#withLiterals(text, values)}; COMMIT`);
    this.#release({ destroy: false });
    return [answers].flat()[0];
  };

  abort(): void {
    this.#release({ destroy: true });
  }

  /** Between two statements, `pg` would wait for the server to close its end. */
  cut(): void {
    if (this.#state === "released") return;
    this.abort();
    this.client.connection?.stream.destroy();
  }

  async end(command: "COMMIT" | "ROLLBACK"): Promise<void> {
    if (this.#state === "open" || this.#state === "ending") {
      this.#state = "ending";
      const answer = (await this.client.query(command)) as Answer;
      if (answer.command !== command) throw new Error("a statement has failed, so the transaction was rolled back");
    }
    this.#release({ destroy: false });
  }

  /** A query with several statements can have no parameters. */
  #withLiterals(text: string, values: string[]): string {
    return text.replace(/\$(\d+)/g, (_, number) => this.client.escapeLiteral(values[number - 1] as string));
  }

  #release({ destroy }: { destroy: boolean }): void {
    if (this.#state === "released") return;
    this.#state = "released";
    this.client.release(destroy);
    this.client.off("error", ignore);
  }
}
